import js from "@eslint/js";

const browser = ["document", "window", "fetch", "localStorage", "sessionStorage", "location", "history", "matchMedia",
  "getComputedStyle", "setTimeout", "clearTimeout", "setInterval", "clearInterval", "TextDecoder", "TextDecoderStream",
  "AbortController", "AbortSignal", "URLSearchParams", "URL", "confirm", "performance", "requestAnimationFrame", "console",
  "Event", "EventTarget"];

export default [
  { ignores: ["static/vendor/**", "node_modules/**"] },
  js.configs.recommended,
  {
    languageOptions: { globals: Object.fromEntries(browser.map((name) => [name, "readonly"])) },
    rules: { eqeqeq: "error", "prefer-const": "error", "no-var": "error", "no-restricted-properties": ["error",
      { property: "innerHTML", message: "text of users and VMs stays text: use dom.js" },
      { property: "outerHTML", message: "text of users and VMs stays text: use dom.js" },
      { property: "insertAdjacentHTML", message: "text of users and VMs stays text: use dom.js" }] },
  },
];
