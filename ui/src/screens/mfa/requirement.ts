// Decides which codes a login's MFA requirement needs.

export interface MfaMethod {
  id: string;
  name?: string;
  /** Set if the entity has no secret for the method. */
  not_enrolled?: boolean;
}

/** The `auth.mfa_requirement` of a login response. */
export interface MfaRequirement {
  /** Sensitive: it stands for the verified first factor. */
  mfa_request_id: string;
  mfa_constraints: Record<string, { any: MfaMethod[] }>;
}

/** An enforcement, which a code of any of its methods satisfies. */
export interface MfaConstraint {
  name: string;
  methods: MfaMethod[];
}

export const methodLabel = ({ id, name }: MfaMethod): string => name || id;

/** Returns the alternative methods of each constraint that the entity has no secret for. */
export function missingEnrollments(requirement: MfaRequirement): string[] {
  const unsatisfiable = Object.values(requirement.mfa_constraints).filter(({ any }) =>
    any.every((method) => method.not_enrolled),
  );

  return [...new Set(unsatisfiable.map(({ any }) => any.map(methodLabel).join(" or ")))];
}

const implies = (narrow: MfaConstraint, wide: MfaConstraint): boolean =>
  narrow.methods.every(({ id }) => wide.methods.some((method) => method.id === id));

/** Returns the constraints with their enrolled methods, except those that another constraint's code satisfies. */
export function constraintsToPrompt(requirement: MfaRequirement): MfaConstraint[] {
  const constraints = Object.entries(requirement.mfa_constraints)
    .map(([name, { any }]) => ({ name, methods: any.filter((method) => !method.not_enrolled) }))
    .sort((a, b) => a.methods.length - b.methods.length);

  return constraints.filter((wide, index) => !constraints.slice(0, index).some((narrow) => implies(narrow, wide)));
}

/** Returns the distinct methods to enter codes for. `choices` maps constraint names to method IDs. */
export function chosenMethods(constraints: MfaConstraint[], choices: ReadonlyMap<string, string>): MfaMethod[] {
  const chosen = constraints.flatMap(
    ({ name, methods }) => methods.find(({ id }) => id === choices.get(name)) ?? methods.slice(0, 1),
  );

  return [...new Map(chosen.map((method) => [method.id, method])).values()];
}
