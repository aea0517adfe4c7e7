/** The colour theme. It follows the operating system until the user chooses a theme. */

import { computed, effect, signal } from "@preact/signals";

const THEME_ITEM = "vswitchctl.theme";

const darkPreference = matchMedia("(prefers-color-scheme: dark)");
const prefersDark = signal(darkPreference.matches);
const chosenTheme = signal(localStorage.getItem(THEME_ITEM));
darkPreference.addEventListener("change", (event) => (prefersDark.value = event.matches));

export const theme = computed(() => {
  const isDark = chosenTheme.value ? chosenTheme.value === "dark" : prefersDark.value;
  return isDark ? "dark" : "light";
});

effect(() => {
  document.documentElement.dataset.theme = theme.value;
});

export function toggleTheme(): void {
  chosenTheme.value = theme.value === "dark" ? "light" : "dark";
  localStorage.setItem(THEME_ITEM, chosenTheme.value);
}
