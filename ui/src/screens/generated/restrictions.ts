// Decides whether a change lifts a restriction. The server marks the fields that restrict access, but not which of
// their values are permissive. A marked field without a rule here asks about every change.
import type { LiftedRestriction } from "../../components/lifted-notice";
import { isObject } from "../../lib/json";
import { sameJson } from "../../lib/merge";
import { label, plainText, splitAtCommas, toSeconds } from "./field-values";
import type { FieldSpec } from "./openapi";

type Values = Record<string, unknown>;

interface Edit {
  field: FieldSpec;
  /** Undefined if the stored value cannot be read. */
  before: unknown;
  after: unknown;
  /** All fields of the object, before and after the save. */
  stored: Values;
  saved: Values;
}

/** Returns the consequence of an edit that lifts the restriction. */
type Rule = (edit: Edit) => string | false;

/** Returns the entries of a list or a comma-separated string, or the keys of a map. */
function entries(value: unknown): string[] {
  if (isObject(value)) return Object.keys(value);

  return Array.isArray(value) ? value.map((entry) => plainText(entry).trim()) : splitAtCommas(plainText(value));
}

const isBlank = (value: unknown): boolean => entries(value).length === 0;

/** Covers every spelling of "no limit", such as 0, "0h0m", -1 and "system". */
const isZero = (value: unknown): boolean => /^\s*-|^[^1-9]*$/.test(plainText(value));

const isAnyNetwork = (entry: string): boolean => /\/0+$/.test(entry);

/** Returns whether `pattern` matches everything that `entry` does. It follows only a pattern's first wildcard. */
function covers(pattern: string, entry: string): boolean {
  const star = pattern.indexOf("*");
  return star >= 0 && entry.startsWith(pattern.slice(0, star)) && entry.slice(star).endsWith(pattern.slice(star + 1));
}

function difference(all: unknown, others: unknown): string[] {
  const excluded = new Set(entries(others));
  return entries(all).filter((entry) => !excluded.has(entry));
}

const anyOf =
  (...rules: Rule[]): Rule =>
  (edit) =>
    rules
      .map((rule) => rule(edit))
      .filter(Boolean)
      .join(" ");

const becomes =
  (isOpen: (value: unknown) => boolean, consequence: string): Rule =>
  ({ before, after }) =>
    isOpen(after) && (before === undefined || !isOpen(before)) && consequence;

const emptied = (consequence: string): Rule => becomes(isBlank, consequence);
const zeroed = (consequence: string): Rule => becomes(isZero, consequence);
const turnedOn = (consequence: string): Rule => becomes((value) => value === true, consequence);
const turnedOff = (consequence: string): Rule => becomes((value) => value === false, consequence);
const setTo = (choice: string, consequence: string): Rule =>
  becomes((value) => entries(value).some((entry) => entry.toLowerCase() === choice), consequence);

/** Returns a number or a duration in seconds. Zero selects the field's default. */
const amount = (field: FieldSpec, value: unknown): number =>
  toSeconds(plainText(isZero(value) ? field.default : value).trim()) ?? 0;

const lowered =
  (consequence: string): Rule =>
  ({ field, before, after }) =>
    (before === undefined || amount(field, after) < amount(field, before)) && consequence;

/** `order` starts with the strictest choice. A value that it lacks ranks as "other". */
const relaxed =
  (order: string[], consequence: string): Rule =>
  ({ before = order[0], after }) => {
    const rank = (value: unknown) => order.indexOf(order.find((choice) => choice === value) ?? "other");
    return rank(after) > rank(before) && consequence;
  };

const removed =
  (consequence: string): Rule =>
  ({ before, after }) => {
    if (before === undefined) return "This replaces the stored entries, which then no longer apply.";

    const lost = difference(before, after);
    return lost.length > 0 && `${consequence}: ${lost.join(", ")}.`;
  };

const wildcardAdded: Rule = ({ before, after }) => {
  const added = difference(after, before).filter(
    (entry) => entry.includes("*") && !entries(before).some((pattern) => covers(pattern, entry)),
  );
  return added.length > 0 && `Anything that matches ${added.join(" or ")} will be allowed.`;
};

/** For a list that allows everything while it is empty, so that its first entries only narrow access. */
const openIfEmpty =
  (consequence: string, widened: Rule = wildcardAdded): Rule =>
  (edit) =>
    (edit.before === undefined || !isBlank(edit.before)) && (isBlank(edit.after) ? consequence : widened(edit));

const networks = (consequence: string): Rule =>
  openIfEmpty(consequence, ({ before, after }) => difference(after, before).some(isAnyNetwork) && consequence);

/** Applies a rule to each member that a map keeps. */
const eachMember =
  (rule: Rule): Rule =>
  (edit) => {
    const { before, after } = edit;
    if (!isObject(before) || !isObject(after)) return false;

    return Object.keys(after)
      .filter((key) => key in before)
      .flatMap((key) => {
        const consequence = rule({ ...edit, before: before[key], after: after[key] });
        return consequence ? [`${key}: ${consequence}`] : [];
      })
      .join(" ");
  };

/** A token role's lists replace the rule that a token can have only its creator's policies. */
const tokenPolicies: Rule = ({ stored, saved }) => {
  const has = (role: Values, list: string) => !isBlank(role[list]) || !isBlank(role[`${list}_glob`]);
  if (has(saved, "allowed_policies")) return false;

  const hadAllowList = has(stored, "allowed_policies");
  if (!has(saved, "disallowed_policies"))
    return hadAllowList && "Without allowed policies, new tokens will inherit all of the caller's policies.";

  return (
    (hadAllowList || !has(stored, "disallowed_policies")) &&
    "Without allowed policies, callers can request any policy that is not disallowed, even one that they lack."
  );
};

const sessionPolicy: Rule = ({ after, saved }) =>
  isBlank(after) &&
  saved.credential_type !== "iam_user" &&
  "These policies will no longer limit temporary credentials.";

/** For a field that has no permissive value: it allows only what it names. */
const never: Rule = () => false;

const unknownEffect: Rule = ({ field }) =>
  `This change may widen access. ${field.description ?? ""}`.replaceAll("`", "").trim();

export const CAS_LIFTED =
  "Writes can overwrite other changes without check-and-set, unless another setting requires it.";
export const SLASHES_LIFTED = "An identity value that contains a slash will grant access to deeper paths.";
export const WILDCARDS_LIFTED = "An identity value that contains a wildcard will match other users' names.";

/** Each key lists field names, separated by spaces. */
const byName = (rules: Record<string, Rule>): Map<string, Rule> =>
  new Map(Object.entries(rules).flatMap(([names, rule]) => names.split(" ").map((name) => [name, rule] as const)));

const certificateNames = openIfEmpty("Certificates will be accepted with any value for this name.");

/** The rules of fields with `x-tenure-restricts-access`. */
const MARKED = byName({
  // Tokens and leases
  allowed_policies: tokenPolicies,
  allowed_policies_glob: anyOf(tokenPolicies, wildcardAdded),
  "disallowed_policies disallowed_policies_glob": anyOf(removed("No longer disallowed"), tokenPolicies),
  renewable: turnedOn("New tokens can be renewed."),
  token_no_default_policy: turnedOff("New tokens will also get the default policy."),
  token_bound_cidrs: networks("New tokens can be used from any address."),
  "token_num_uses num_uses": zeroed("New tokens can be used any number of times."),
  token_explicit_max_ttl: zeroed("New tokens will have no hard limit on their lifetime."),
  "token_max_ttl max_ttl max_sts_ttl lease_max": zeroed("Only the mount's maximum TTL will limit the lifetime."),
  max_lease_ttl: zeroed("Only the system's maximum TTL will limit the lifetime."),

  // Auth methods and identity
  bind_secret_id: turnedOff("Clients can log in without a secret ID."),
  "secret_id_bound_cidrs bound_cidr_list": networks("Secret IDs can be used from any address."),
  secret_id_num_uses: zeroed("New secret IDs can be used any number of times."),
  secret_id_ttl: zeroed("New secret IDs will not expire."),
  iam_server_id_header_value: emptied("Login requests that were signed for another server will be accepted."),
  resolve_aws_unique_ids: turnedOff("A new principal with the same name can log in."),
  "allowed_common_names allowed_names allowed_organizations allowed_organizational_units": certificateNames,
  "allowed_dns_sans allowed_email_sans": certificateNames,
  // If it is empty, a certificate login accepts any URI, but a PKI role issues none.
  allowed_uri_sans: (edit) => ("allow_any_name" in edit.saved ? wildcardAdded : certificateNames)(edit),
  required_extensions: removed("No longer required"),
  ocsp_enabled: turnedOff("Certificates that OCSP reports as revoked can log in."),
  ocsp_query_all_servers: turnedOff("One responder's approval will be enough."),
  ocsp_servers_override: emptied("The responders that a client's certificate names will be trusted."),
  ocsp_this_update_max_age: zeroed("OCSP responses of any age will be accepted until they expire."),
  "jwks_ca_pem oidc_discovery_ca_pem kubernetes_ca_cert": emptied("The default CA certificates will be trusted."),
  jwt_supported_algs: emptied("Every supported signature algorithm will be accepted."),
  bound_issuer: emptied("Tokens will no longer need this issuer."),
  bound_subject: emptied("Tokens with any subject can log in."),
  "bound_audiences audience": emptied("Tokens will no longer need this audience."),
  bound_claims: anyOf(
    removed("No longer required"),
    eachMember((edit) => edit.saved.bound_claims_type === "glob" && wildcardAdded(edit)),
  ),
  bound_claims_type: setTo("glob", "A * in a bound claim will match any text."),
  groups_claim: emptied("Tokens without a groups claim can log in."),
  max_age: zeroed("A login at the provider will be accepted however old it is."),
  disable_iss_validation: turnedOn("Tokens from any issuer will be accepted."),
  issuer: emptied("Tokens from the default issuer will be accepted."),
  pem_keys: emptied("Tokens will no longer need a signature from these keys."),
  "bound_service_account_namespace_selector allowed_kubernetes_namespace_selector": ({ after }) =>
    !isBlank(after) && "Every namespace with matching labels will be allowed, in addition to the named ones.",
  "userdn upndomain": emptied("Logins will no longer be limited to this part of the directory."),
  userfilter: () => "Users whom the previous filter excluded may be able to log in.",
  groupfilter: () => "Users may get the policies of groups that the previous filter excluded.",
  groupdn: emptied("Groups will not be searched, so the deny rules of their policies will not apply."),
  disabled: turnedOff("The entity can log in and use its tokens again."),
  "bound_iam_principal_arn bound_service_account_names bound_service_account_namespaces": wildcardAdded,
  "allowed_entity_aliases allowed_client_ids": wildcardAdded,
  "allowed_sts_header_values allowed_metadata_extensions allowed_redirect_uris": never,
  "certificate ocsp_ca_certificates jwt_validation_pubkeys organization": never,

  // Login MFA
  "auth_method_accessors auth_method_types identity_group_ids identity_entity_ids": removed(
    "Unless another target matches, the enforcement will no longer require a code for",
  ),
  mfa_method_ids: ({ before, after }) =>
    difference(after, before).length > 0 && "A code of any added method will satisfy the enforcement.",

  // Lockout and quotas
  lockout_disable: turnedOn("Failed logins will never lock a user."),
  lockout_threshold: ({ field, before, after }) =>
    amount(field, after) > amount(field, before) && "More passwords can be tried before a user is locked.",
  "lockout_duration lockout_counter_reset_duration": lowered("Passwords can be guessed at a higher rate."),
  interval: lowered("Clients can send requests at a higher rate."),
  block_interval: zeroed("A client that exceeds the rate will be blocked only for the rest of the interval."),
  "rate max_leases": never,

  // Secrets engines
  "cas_required metadata_cas_required": turnedOff(CAS_LIFTED),
  mfa_serial_number: emptied("Credentials will be issued without an MFA code."),
  permissions_boundary_arn: emptied("New IAM users will have no permissions boundary."),
  policy_arns: anyOf(sessionPolicy, removed("Any denials in these policies will no longer apply")),
  policy_document: anyOf(sessionPolicy, unknownEffect),
  "role_arns allowed_roles allowed_kubernetes_namespaces": wildcardAdded,
  disable_local_ca_jwt: turnedOff("The engine can send the token of Tenure's pod to the Kubernetes host."),
  token_default_audiences: emptied("By default, new tokens will be valid for the Kubernetes API server."),
  allowed_audiences: openIfEmpty("JWTs can be minted for any audience.", never),
  disable_upsert: turnedOff("Callers who can encrypt may also create keys."),
  "exportable allow_plaintext_backup": turnedOn("The key material can leave the server. This cannot be undone."),
  deletion_allowed: turnedOn("The key can be deleted, which makes its ciphertexts unreadable."),
  "min_decryption_version min_encryption_version": lowered("Older versions of the key can be used again."),

  // PKI and SSH certificates
  "allowed_domains allowed_other_sans allowed_serial_numbers allowed_user_ids": wildcardAdded,
  "allowed_users allowed_extensions": wildcardAdded,
  allow_any_name: turnedOn("Certificates can be issued for any name."),
  allow_glob_domains: turnedOn("A * in an allowed domain will match any text."),
  allow_globs_in_identity_templates: turnedOn(WILDCARDS_LIFTED),
  allow_ip_sans: turnedOn("Certificates can be issued for IP addresses."),
  allow_localhost: turnedOn("Certificates can be issued for localhost."),
  allow_wildcard_certificates: turnedOn("Wildcard certificates can be issued."),
  "allowed_domains_template allowed_uri_sans_template allowed_users_template": turnedOn(
    "The caller's identity values will decide which names are allowed.",
  ),
  allowed_ip_sans_cidr: networks("Certificates can be issued for any IP address."),
  "server_flag client_flag code_signing_flag email_protection_flag": turnedOn(
    "New certificates will also be valid for this purpose.",
  ),
  cn_validations: anyOf(
    emptied("A common name can be a host name or an email address."),
    setTo("disabled", "Any common name will be accepted."),
  ),
  enforce_hostnames: turnedOff("Names that are not valid host names will be accepted."),
  require_cn: turnedOff("Certificates can be issued without a common name."),
  key_type: setTo("any", "Keys of any type can be signed."),
  // The sizes of different key types cannot be compared.
  key_bits: (edit) => edit.stored.key_type === edit.saved.key_type && lowered("Smaller keys may be signed.")(edit),
  "not_after not_before": emptied("Requests can choose this time, within the role's other limits."),
  not_after_bound: relaxed(["forbid", "ttl-limited", "other", "permit"], "Requests can choose a later expiry time."),
  not_before_bound: relaxed(["forbid", "duration", "permit"], "Requests can choose an earlier start time."),
  serial_number_source: setTo("json-csr", "A CSR can set the subject's serial number."),
  leaf_not_after_behavior: setTo("permit", "Certificates can outlive their issuer."),
  usage: ({ before, after }) => difference(after, before).length > 0 && "The issuer can be used for more purposes.",
  allowed_critical_options: anyOf(openIfEmpty("Requests can add any critical option."), ({ before, after, saved }) => {
    const listed = difference(after, before).filter((name) => entries(saved.default_critical_options).includes(name));
    return listed.length > 0 && `Requests can drop or replace the default ${listed.join(" and ")}.`;
  }),
  default_critical_options: anyOf(
    removed("New certificates will lack"),
    eachMember(networks("It will no longer limit a certificate.")),
  ),
  allowed_user_key_lengths: anyOf(
    emptied("Keys of any type and size can be signed."),
    eachMember(zeroed("Keys of any size may be signed.")),
  ),
});

/** The rules that apply with or without the marker, because these names have only one meaning. */
const UNCONDITIONAL = byName({
  "insecure_tls tls_skip_verify": turnedOn("The server's certificate will not be verified."),
  starttls: turnedOff("Passwords will be sent unencrypted to ldap:// URLs."),
  ocsp_fail_open: turnedOn("Revoked certificates can log in while their OCSP responders are unreachable."),
  disable_binding: turnedOn("Tokens can be renewed without their certificate."),
  unrevocable: turnedOn("New tokens will work until they expire, even if their leases are revoked."),
  allow_bare_domains: turnedOn("Certificates can be issued for the allowed domains themselves."),
  allow_subdomains: turnedOn("Certificates can be issued for any subdomain of the allowed domains."),
  allow_empty_principals: turnedOn("A certificate without principals may be valid for any user or host."),
  "allow_user_certificates allow_host_certificates": turnedOn("The role can also issue this type of certificate."),
  allow_user_key_ids: turnedOn("Requests can choose the key ID that SSH servers log."),
  allow_commas_in_identity_templates: turnedOn("An identity value that contains a comma will name several principals."),
  allow_slashes_in_identity_templates: turnedOn(SLASHES_LIFTED),
  allow_wildcards_in_identity_templates: turnedOn(WILDCARDS_LIFTED),
});

/** Returns the field's own rule, if it has one. */
export function ruleFor(field: FieldSpec): Rule | undefined {
  const name = field.name.replace(/^.*\./, "");
  return UNCONDITIONAL.get(name) ?? (field["x-tenure-restricts-access"] ? MARKED.get(name) : undefined);
}

/** Returns the restrictions that `changed` lifts. Both maps are by field name, and `stored` lacks unreadable values. */
export function liftedRestrictions(fields: readonly FieldSpec[], stored: Values, changed: Values): LiftedRestriction[] {
  const saved = Object.fromEntries(fields.map(({ name }) => [name, changed[name] ?? stored[name]]));

  return fields.flatMap((field) => {
    const before = stored[field.name];
    const after = changed[field.name];
    if (after === undefined || sameJson(before, after)) return [];

    const rule = ruleFor(field) ?? (field["x-tenure-restricts-access"] ? unknownEffect : never);
    const consequence = rule({ field, before, after, stored, saved });
    return consequence ? [{ label: label(field.name), consequence }] : [];
  });
}
