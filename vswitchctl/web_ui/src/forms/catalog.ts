/** All forms. */

export * from "./allow";
export * from "./assertions";
export * from "./fixed_address";
export * from "./nat";
export * from "./networks";
export * from "./port_groups";
export * from "./rules";
