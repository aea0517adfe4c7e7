/** Switch audit mode on, and turn the recorded traffic into enforced rules. */

import { useState } from "preact/hooks";
import { api, body, type Schemas } from "../api/client";
import { Dialog, Loading, Notice } from "../components";
import { count } from "../format";
import { interfaceLabel } from "../objects/nodes";
import { useQuery } from "../state/resource";
import { isOperator } from "../state/session";
import { Failure, Warnings } from "./feedback";
import { type AppliedFile, type FileEdit, loadFile } from "./files";
import { proposeEdits } from "./proposals";
import { ReviewDialog } from "./review_dialog";
import { asList, type KeyPath, parseYaml, valueAt } from "./yaml_values";

type Nic = Schemas["InterfaceView"];
type Suggestion = Schemas["AclAuditView"]["suggestions"][number];

interface Props {
  nic: Nic;
  onClose(): void;
}

const DENY_ALL = ["in", "out"].map((direction) => ({ direction, action: "deny" }));

/** Names have at most 63 characters. The rest is left for a suffix that makes the name unique. */
const MAX_ACL_STEM = 58;

/** Return the path of the interface or port group that has the ACLs of an interface. */
function settingsPath(nic: Nic): KeyPath {
  if (nic.portgroup) return ["networks", nic.network, "portgroups", nic.portgroup];
  return ["nodes", nic.node, "interfaces", nic.name.slice(nic.node.length + 1)];
}

async function proposeSettings(base: AppliedFile, edits: FileEdit[], path: KeyPath) {
  const proposal = await proposeEdits(base, edits);
  if (path[0] === "networks")
    proposal.warnings.unshift(`The change applies to every VM of port group ${path[1]}/${path[3]}.`);
  return proposal;
}

async function proposeAudit(nic: Nic) {
  const base = await loadFile(nic.topology);
  const path = settingsPath(nic);
  const written = parseYaml(base.text);
  const edits: FileEdit[] = [];
  if (!asList(valueAt(written, [...path, "acls"])).length) {
    const stem = `${path[1]}-${path[3]}`.replace(/[^\w-]/g, "-").slice(0, MAX_ACL_STEM);
    let acl = stem;
    for (let suffix = 2; valueAt(written, ["acls", acl]) !== undefined; suffix++) acl = `${stem}-${suffix}`;
    edits.push(
      { op: "add", path: ["acls", acl], value: DENY_ALL },
      { op: "set", path: [...path, "acls"], value: [acl] },
    );
  }
  return proposeSettings(base, [...edits, { op: "set", path: [...path, "audit"], value: true }], path);
}

async function proposeRules(nic: Nic, base: AppliedFile, accepted: Suggestion[], enforce: boolean) {
  // The positions refer to the present rules, so the last suggestion is inserted first.
  const edits = accepted
    .map(({ acl, position, rule }): FileEdit => ({
      op: "insert",
      path: ["acls", acl],
      index: position,
      value: rule,
    }))
    .reverse();
  if (!enforce) return proposeEdits(base, edits);
  const path = settingsPath(nic);
  return proposeSettings(base, [...edits, { op: "set", path: [...path, "audit"], value: null }], path);
}

export function StartAuditDialog({ nic, onClose }: Props) {
  return (
    <ReviewDialog
      title={`Switch audit mode on for ${interfaceLabel(nic.topology, nic.name)}`}
      propose={() => proposeAudit(nic)}
      onClose={onClose}
    />
  );
}

async function loadSuggestions(nic: Nic, wide: boolean) {
  // The file is read first. If the rules change before the second request, the apply is refused.
  const base = isOperator.value ? await loadFile(nic.topology) : undefined;
  const params = { path: { endpoint: `${nic.topology}/${nic.name}` }, query: { wide } };
  return { base, wide, audit: await body(api.GET("/acl-audits/{endpoint}", { params })) };
}

export function SuggestionsDialog({ nic, onClose }: Props) {
  const [wide, setWide] = useState(false);
  const [enforce, setEnforce] = useState(true);
  const [choices, setChoices] = useState<Record<string, boolean>>({});
  const [isReviewing, setReviewing] = useState(false);
  const { data, error } = useQuery(() => loadSuggestions(nic, wide), [wide]);
  const { base, audit } = data?.wide === wide ? data : { base: undefined, audit: undefined };
  const accepted = audit?.suggestions.filter(({ text, overrides }) => choices[text] ?? !overrides) ?? [];
  const title = `Suggested rules for ${interfaceLabel(nic.topology, nic.name)}`;
  if (base && isReviewing) {
    return (
      <ReviewDialog
        title={title}
        warnings={audit?.warnings}
        propose={() => proposeRules(nic, base, accepted, enforce)}
        onBack={() => setReviewing(false)}
        onClose={onClose}
      />
    );
  }
  const footer = (
    <>
      <button onClick={onClose}>Cancel</button>
      {isOperator.value && (
        <button
          class="primary"
          disabled={!base || !(enforce || accepted.length)}
          onClick={() => setReviewing(true)}
        >
          Preview the changes
        </button>
      )}
    </>
  );
  return (
    <Dialog wide title={title} onClose={onClose} footer={footer}>
      <div class="review">
        <p class="soft">
          These rules allow the recorded traffic that the ACLs would have denied. Accept only the traffic that
          you expect, because unwanted traffic is recorded too.
        </p>
        <Failure error={error} />
        {!audit && !error && <Loading />}
        <Warnings warnings={audit?.warnings ?? []} />
        {audit?.suggestions.length === 0 && (
          <Notice tone="info">No rule is suggested for the traffic that was recorded so far.</Notice>
        )}
        <ul class="plan-list suggestions">
          {audit?.suggestions.map((suggestion) => (
            <li>
              <label class="review-choice">
                <input
                  type="checkbox"
                  disabled={!base}
                  checked={accepted.includes(suggestion)}
                  onChange={(event) =>
                    setChoices({ ...choices, [suggestion.text]: event.currentTarget.checked })
                  }
                />
                <span>
                  <span class="mono">{suggestion.text}</span>
                  <br />
                  <span class="soft">
                    For ACL {suggestion.acl}. Recorded {count(suggestion.count, "time")}.
                  </span>
                  {suggestion.overrides && <b> This rule overrides {suggestion.overrides}.</b>}
                </span>
              </label>
            </li>
          ))}
        </ul>
        <label class="review-choice">
          <input type="checkbox" checked={wide} onChange={() => setWide(!wide)} />
          Allow whole networks instead of single peers
        </label>
        {isOperator.value && (
          <label class="review-choice">
            <input type="checkbox" checked={enforce} onChange={() => setEnforce(!enforce)} />
            Switch audit mode off, enforce the rules and delete the record
          </label>
        )}
      </div>
    </Dialog>
  );
}
