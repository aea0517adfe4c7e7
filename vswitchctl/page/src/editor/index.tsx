import type { ObjectRef } from "../state/router";

export const EditorView = () => null;
export const HistoryView = () => null;
export const PendingConfirmations = () => null;
export const TopologyActions = (_: { object: ObjectRef }) => null;
export const EditRuleButton = (_: { topology: string; acl: string; rule: number }) => null;
