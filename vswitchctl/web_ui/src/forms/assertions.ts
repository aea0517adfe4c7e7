/** The forms that add, change and delete an assertion. */

import type { FileEdit } from "../editor/files";
import { Entry, type Form, type FormFunction } from "./form";
import { askPeer, askService, type PeerKind } from "./traffic_fields";

export type AssertionKind = "never" | "always";

const KINDS = [
  { value: "never", label: "must never arrive" },
  { value: "always", label: "must always arrive" },
];
const SIDES: PeerKind[] = ["any", "outside", "network", "portgroup", "group", "tenant", "interface", "cidr"];

function askAssertion(assertion: Entry): FileEdit[] {
  assertion.form.introduction = "vswitchctl refuses every later change that would break the assertion.";
  for (const key of ["from", "to"] as const) {
    const kinds: PeerKind[] = key === "to" ? [...SIDES, "other_tenants"] : SIDES;
    const { value, isChanged } = askPeer(assertion, key, kinds);
    if (isChanged || !assertion.get(key)) assertion.set(key, value);
    if (key === "to" && isChanged && value !== "other_tenants") assertion.drop("except_public");
  }
  askService(assertion);
  assertion.askDescription();
  return assertion.edits();
}

const findAssertion = (form: Form, kind: AssertionKind, index: number) =>
  form.existing(["expect", kind, form.follow(["expect", kind], index, "The assertion")], "The assertion");

export const addAssertion = (): FormFunction => (form) => {
  const kind = form.ask("kind", { label: "The traffic", choices: KINDS }) as AssertionKind;
  return askAssertion(new Entry(form, ["expect", kind, form.subject.topology.expect?.[kind]?.length ?? 0]));
};

export const changeAssertion =
  (kind: AssertionKind, index: number): FormFunction =>
  (form) =>
    askAssertion(findAssertion(form, kind, index));

export const deleteAssertion =
  (kind: AssertionKind, index: number): FormFunction =>
  (form) => [{ op: "remove", path: findAssertion(form, kind, index).path }];
