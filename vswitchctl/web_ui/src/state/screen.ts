/** The size of the screen, for the layouts that a style sheet alone cannot adapt. */

import { signal } from "@preact/signals";

const PHONE = matchMedia("(width < 640px)");

export const isPhone = signal(PHONE.matches);

PHONE.addEventListener("change", () => (isPhone.value = PHONE.matches));
