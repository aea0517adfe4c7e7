/** The colours of the text editor. They refer to the page's variables, and so follow the theme. */

import { HighlightStyle, syntaxHighlighting } from "@codemirror/language";
import { EditorView } from "@codemirror/view";
import { tags } from "@lezer/highlight";

const tint = (percent: number) => `color-mix(in srgb, var(--accent) ${percent}%, transparent)`;
const panel = { background: "var(--surface)", color: "var(--text)" };
const framed = { ...panel, border: "1px solid var(--border-strong)", borderRadius: "6px" };

/** CodeMirror draws its markers with data: images, which the content security policy forbids. */
const markers = Object.entries({ error: "--bad", warning: "--warn", info: "--soft" }).flatMap(
  ([severity, color]) => [
    [
      `.cm-lintRange-${severity}`,
      {
        backgroundImage: "none",
        textDecoration: `underline wavy var(${color}) 1px`,
        textUnderlineOffset: "3px",
      },
    ],
    [`.cm-lint-marker-${severity}`, { content: "normal", background: `var(${color})` }],
  ],
);

export const codeTheme = [
  EditorView.theme({
    "&": { ...panel, height: "100%", fontSize: "13px" },
    "&.cm-focused": { outline: "none" },
    ".cm-scroller": { fontFamily: "var(--mono)", lineHeight: "1.65" },
    ".cm-content": { caretColor: "var(--text)", padding: "8px 0" },
    ".cm-gutters": { ...panel, color: "var(--soft)", borderColor: "var(--border)" },
    ".cm-lineNumbers .cm-gutterElement": { cursor: "pointer" },
    ".cm-activeLine": { background: tint(9) },
    ".cm-activeLineGutter": { background: tint(9), color: "var(--text)" },
    ".cm-searchMatch": { background: tint(25) },
    ".cm-foldPlaceholder, .cm-textfield, .cm-button, .cm-button:active": framed,
    ".cm-panels": { ...panel, borderColor: "var(--border)", fontSize: "16px" },
    ".cm-panel.cm-search [name=close]": { color: "var(--text)" },
    ".cm-tooltip": { ...framed, boxShadow: "var(--shadow)", maxWidth: "min(560px, 90vw)" },
    ".cm-tooltip.cm-tooltip-autocomplete > ul": { fontFamily: "var(--mono)", borderRadius: "5px" },
    ".cm-tooltip.cm-tooltip-autocomplete > ul > li": { padding: "4px 10px" },
    ".cm-tooltip-autocomplete ul li[aria-selected]": {
      background: "var(--accent)",
      color: "var(--on-accent)",
    },
    ".cm-lint-marker": { width: "8px", height: "8px", margin: "4px", borderRadius: "50%" },
    ...Object.fromEntries(markers),
  }),
  syntaxHighlighting(
    HighlightStyle.define([
      { tag: tags.propertyName, color: "var(--info)" },
      { tag: tags.string, color: "var(--ok)" },
      { tag: tags.labelName, color: "var(--warn)" },
      { tag: tags.comment, color: "var(--soft)", fontStyle: "italic" },
      { tag: tags.punctuation, color: "var(--soft)" },
    ]),
  ),
];
