/** The components that all views share. */

export * from "./badges";
export * from "./dialog";
export * from "./layout";
export * from "./links";
export * from "./table";
