/** CodeMirror, set up for topology files. */

import { autocompletion, closeBrackets, closeBracketsKeymap } from "@codemirror/autocomplete";
import {
  defaultKeymap,
  history,
  historyKeymap,
  indentWithTab,
  insertNewlineKeepIndent,
} from "@codemirror/commands";
import { yaml } from "@codemirror/lang-yaml";
import { bracketMatching, foldGutter, foldKeymap } from "@codemirror/language";
import { type Diagnostic, lintGutter, setDiagnostics } from "@codemirror/lint";
import { searchKeymap } from "@codemirror/search";
import { Transaction } from "@codemirror/state";
import {
  EditorView,
  highlightActiveLine,
  highlightActiveLineGutter,
  keymap,
  lineNumbers,
} from "@codemirror/view";
import { useLayoutEffect, useRef } from "preact/hooks";
import { codeTheme } from "./code_theme";
import { completeFromSchema, type JsonSchema } from "./completion";
import type { Finding } from "./files";
import { listChanges } from "./text_changes";

interface Props {
  text: string;
  schema: JsonSchema | undefined;
  /** The messages about `text`. While they are unknown, the previous markers stay in place. */
  findings: Finding[] | undefined;
  /** The cursor moves to the line whenever this object changes. */
  target: { line: number } | undefined;
  onChange(text: string): void;
  onLineClick(line: number): void;
}

/** The YAML mode indents by the syntax tree, in which a trailing comment stands outside its block. */
function breakAfterComment(view: EditorView): boolean {
  const { head } = view.state.selection.main;
  const line = view.state.doc.lineAt(head);
  return /\s#/.test(line.text.slice(0, head - line.from)) && insertNewlineKeepIndent(view);
}

function createView(host: HTMLElement, props: { current: Props }): EditorView {
  // In a shadow root, CodeMirror uses constructed style sheets, which the content security policy permits.
  const root = host.attachShadow({ mode: "open" });
  return new EditorView({
    root,
    parent: root,
    doc: props.current.text,
    extensions: [
      lintGutter(),
      lineNumbers({
        domEventHandlers: {
          click(view, block) {
            props.current.onLineClick(view.state.doc.lineAt(block.from).number);
            return true;
          },
        },
      }),
      foldGutter(),
      highlightActiveLine(),
      highlightActiveLineGutter(),
      history(),
      yaml(),
      bracketMatching(),
      closeBrackets(),
      autocompletion({
        icons: false,
        override: [(context) => completeFromSchema(props.current.schema ?? {}, context)],
      }),
      keymap.of([
        { key: "Enter", run: breakAfterComment },
        ...closeBracketsKeymap,
        ...defaultKeymap,
        ...searchKeymap,
        ...historyKeymap,
        ...foldKeymap,
        indentWithTab,
      ]),
      codeTheme,
      EditorView.contentAttributes.of({ "aria-label": "Topology file", tabindex: "0" }),
      EditorView.updateListener.of((update) => {
        const text = update.docChanged ? update.state.doc.toString() : props.current.text;
        if (text !== props.current.text) props.current.onChange(text);
      }),
    ],
  });
}

/** Return the range of a line without its indentation. */
function rangeOfLine({ state: { doc } }: EditorView, number: number) {
  const line = doc.line(Math.min(Math.max(Math.trunc(number), 1), doc.lines));
  return { from: line.to - line.text.trimStart().length, to: line.to };
}

export function CodeEditor(props: Props) {
  const { text, findings, target } = props;
  const host = useRef<HTMLDivElement>(null);
  const editor = useRef<EditorView | null>(null);
  const latestProps = useRef(props);
  latestProps.current = props;

  useLayoutEffect(() => {
    editor.current = host.current && createView(host.current, latestProps);
    return () => editor.current?.destroy();
  }, []);

  useLayoutEffect(() => {
    const view = editor.current;
    if (!view || view.state.doc.toString() === text) return;
    // The user has not typed this, so undo must not take it back.
    const changes = listChanges(view.state.doc.toString(), text);
    view.dispatch({ changes, annotations: Transaction.addToHistory.of(false) });
  }, [text]);

  useLayoutEffect(() => {
    const view = editor.current;
    if (!view || !findings) return;
    const diagnostics = findings.map(({ line, severity, message, remedy }): Diagnostic => ({
      ...rangeOfLine(view, line),
      severity: severity === "error" || severity === "warning" ? severity : "info",
      message: remedy ? `${message}; ${remedy}` : message,
    }));
    view.dispatch(setDiagnostics(view.state, diagnostics));
    // The list of the findings takes its room from the editor.
    if (view.hasFocus) view.dispatch({ effects: EditorView.scrollIntoView(view.state.selection.main.head) });
  }, [findings]);

  useLayoutEffect(() => {
    const view = editor.current;
    if (!view || !target) return;
    const anchor = rangeOfLine(view, target.line).from;
    view.dispatch({ selection: { anchor }, effects: EditorView.scrollIntoView(anchor, { y: "center" }) });
    view.focus();
  }, [target]);

  return <div class="code-editor" ref={host} />;
}
