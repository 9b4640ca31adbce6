// The screens, in the order of the navigation.
import type { ComponentType } from "preact";
import type { Capability } from "../api/capabilities";
import type { IconName } from "../components/icon";
import type { Route } from "../lib/router";

export interface Screen {
  /** The first segment of the screen's URLs. */
  section: string;
  title: string;
  group: "Secrets" | "Access" | "System";
  icon: IconName;
  component: ComponentType<{ route: Route }>;
  /** The navigation shows the screen only if the token has one of these capabilities. */
  needs?: readonly (readonly [path: string, capability: Capability])[];
}

export const SCREENS: readonly Screen[] = [
  // Secrets

  // Access

  // System
];
