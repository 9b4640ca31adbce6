// Arranges each backend's endpoints into tabs. Fields, types and help texts come from the server.
//
// In a path, "*" is the selected item, "{}" a parameter that the user types, and "{a|b}" a choice.
// `fields` names the fields to show first; the others are under "More options".
import type { Tone } from "../../components/controls";
import type { Backend } from "./backend";
import type { Operation } from "./openapi";
import { rotationStatus } from "./rotation";

export interface Task {
  title: string;
  path: string;
  /** POST by default. */
  method?: Operation["method"];
  fields?: string;
  /** A field that the form requires, although the server does not. */
  required?: string;
  danger?: boolean;
  /** Of a setting: only its tasks change it. */
  readOnly?: boolean;
  /** Shows the response-wrapping TTL as a required field. */
  wraps?: boolean;
}

export interface Status {
  text: string;
  tone: Tone;
  /** The item can no longer be used. */
  isInvalid?: boolean;
}

export interface Collection {
  title: string;
  noun: string;
  list: string;
  item: string;
  fields?: string;
  /** The fields of an item to show in the list. */
  columns?: string;
  /** The items are certificates. They are shown by name and expiry, and not by their key. */
  certificates?: boolean;
  /** Adds the aliases to a list of entities, or the entity or group to a list of aliases. */
  people?: "entities" | "aliases";
  /** Shows MFA methods by name, or adds the people whom an enforcement covers. */
  mfa?: "methods" | "enforcements";
  /** Adds the served user and the rotation state of a static role. */
  rotates?: boolean;
  /** Deleting an item is called lifting it, and can be undone. */
  lifts?: boolean;
  /** Where items are created and updated, if not at `item`. False if they cannot be. */
  create?: string | false;
  update?: string | false;
  /** Returns why an item is invalid or needs attention, given its entry in the list or its read. */
  status?: (item: Record<string, unknown>) => Status | undefined;
  itemTasks?: Task[];
  tasks?: Task[];
}

export interface Settings {
  title: string;
  /** Objects that are read and written at one path. */
  settings: Task[];
  tasks?: Task[];
}

export interface Tool {
  title: string;
  tasks: Task[];
}

export type Section = Collection | Settings | Tool;

const TOKEN = "token_policies token_ttl token_max_ttl";
const SUBJECT = "common_name alt_names ip_sans ttl";

const roles = (directory: string, fields: string, rest: Partial<Collection> = {}): Collection => ({
  title: "Roles",
  noun: "role",
  list: `${directory}/`,
  item: `${directory}/*`,
  fields,
  ...rest,
});
const authRoles = (directory: string, fields: string, rest?: Partial<Collection>) =>
  roles(directory, `${fields} ${TOKEN}`, { columns: "token_policies token_ttl", ...rest });
const configuration = (path: string, fields?: string): Settings => ({
  title: "Configuration",
  settings: [{ title: "Configuration", path, fields }],
});
const invalid = (text: string): Status => ({ text, tone: "danger", isInvalid: true });
const certificateStatus = (certificate: Record<string, unknown>): Status | undefined =>
  certificate.revocation_time
    ? invalid("Revoked")
    : Date.parse(String(certificate.not_after)) < Date.now()
      ? invalid("Expired")
      : undefined;
const credentials: Task = { title: "Generate credentials", path: "creds/*", method: "GET" };

const jwt = [
  authRoles("role", "role_type user_claim allowed_redirect_uris bound_audiences bound_claims groups_claim oidc_scopes"),
  configuration("config", "oidc_discovery_url oidc_client_id oidc_client_secret default_role jwks_url bound_issuer"),
];

const aliases = (title: string, kind: string): Collection => ({
  title,
  noun: "alias",
  list: `${kind}-alias/id/`,
  item: `${kind}-alias/id/*`,
  create: `${kind}-alias`,
  fields: "name mount_accessor canonical_id",
  columns: "name mount_path canonical_id",
  people: "aliases",
});

/** By the type of a secrets engine, by "auth/" and the type of an auth method, or by screen. */
export const CATALOG: Record<string, Section[]> = {
  kv: [configuration("config")],
  transit: [
    {
      title: "Keys",
      noun: "key",
      list: "keys/",
      item: "keys/*",
      update: "keys/*/config",
      fields: "type auto_rotate_period min_decryption_version deletion_allowed",
      columns: "type latest_version",
      itemTasks: [
        { title: "Encrypt", path: "encrypt/*", fields: "plaintext" },
        { title: "Decrypt", path: "decrypt/*", fields: "ciphertext" },
        { title: "Rewrap", path: "rewrap/*", fields: "ciphertext" },
        { title: "Sign", path: "sign/*", fields: "input" },
        { title: "Verify", path: "verify/*", fields: "input signature hmac" },
        { title: "HMAC", path: "hmac/*", fields: "input" },
        { title: "Data key", path: "datakey/{wrapped|plaintext}/*", fields: "bits" },
        { title: "Rotate", path: "keys/*/rotate" },
      ],
    },
  ],
  totp: [
    {
      title: "Keys",
      noun: "key",
      list: "keys/",
      item: "keys/*",
      update: false,
      fields: "generate issuer account_name url key",
      columns: "issuer account_name",
      itemTasks: [
        { title: "Get code", path: "code/*", method: "GET" },
        { title: "Validate code", path: "code/*" },
      ],
    },
  ],
  pki: [
    roles("roles", "allowed_domains allow_subdomains allow_bare_domains key_type ttl max_ttl", {
      columns: "allowed_domains max_ttl",
      itemTasks: [
        { title: "Issue certificate", path: "issue/*", fields: SUBJECT },
        { title: "Sign CSR", path: "sign/*", fields: `csr ${SUBJECT}` },
      ],
    }),
    {
      title: "Certificates",
      noun: "certificate",
      list: "certs/detailed/",
      item: "cert/*",
      columns: "common_name not_after",
      certificates: true,
      status: certificateStatus,
      itemTasks: [{ title: "Revoke", path: "revoke", fields: "serial_number", danger: true }],
      tasks: [{ title: "Tidy", path: "tidy", fields: "tidy_cert_store tidy_revoked_certs safety_buffer" }],
    },
    {
      title: "Issuers",
      noun: "issuer",
      list: "issuers/",
      item: "issuer/*",
      create: false,
      fields: "issuer_name usage",
      columns: "common_name not_after is_default",
      certificates: true,
      status: certificateStatus,
      itemTasks: [{ title: "Sign intermediate", path: "issuer/*/sign-intermediate", fields: "csr common_name ttl" }],
      tasks: [
        {
          title: "Generate root",
          path: "root/generate/{internal|exported|existing}",
          fields: "common_name issuer_name ttl key_type",
          required: "common_name",
        },
        {
          title: "Generate intermediate CSR",
          path: "intermediate/generate/{internal|exported|existing}",
          fields: "common_name key_type",
        },
        { title: "Import", path: "issuers/import/bundle" },
      ],
    },
    {
      title: "Configuration",
      settings: [
        { title: "URLs", path: "config/urls" },
        { title: "Default issuer", path: "config/issuers" },
        { title: "Revocation", path: "config/crl", fields: "expiry auto_rebuild enable_delta" },
        {
          title: "Automatic tidy",
          path: "config/auto-tidy",
          fields: "enabled interval_duration tidy_cert_store tidy_revoked_certs",
        },
      ],
    },
  ],
  ssh: [
    roles(
      "roles",
      "key_type allow_user_certificates allowed_users default_user allow_host_certificates allowed_domains ttl max_ttl",
      {
        columns: "allowed_users allowed_domains max_ttl",
        itemTasks: [
          { title: "Sign key", path: "sign/*", fields: "public_key valid_principals cert_type ttl" },
          { title: "Issue key", path: "issue/*", fields: "key_type valid_principals cert_type ttl" },
        ],
      },
    ),
    {
      title: "Configuration",
      settings: [{ title: "CA key", path: "config/ca", readOnly: true }],
      tasks: [
        { title: "Create CA key", path: "config/ca", fields: "key_type private_key" },
        { title: "Delete CA key", path: "config/ca", method: "DELETE", danger: true },
      ],
    },
  ],
  spiffe: [
    roles("role", "template x509_ttl dns_names ttl allowed_audiences", {
      columns: "template x509_ttl ttl",
      itemTasks: [
        { title: "Mint certificate", path: "role/*/mintx509" },
        { title: "Mint JWT", path: "role/*/mintjwt" },
      ],
    }),
    {
      title: "Denied names",
      noun: "denial",
      list: "denied/",
      item: "denied/*",
      create: false,
      update: false,
      columns: "denied_time",
      lifts: true,
      tasks: [{ title: "Deny name", path: "denied/{}", danger: true }],
    },
    {
      ...configuration("config", "trust_domain jwt_issuer_url jwt_signing_algorithm"),
      tasks: [{ title: "Rotate keys", path: "rotate" }],
    },
  ],
  database: [
    roles("roles", "db_name creation_statements default_ttl max_ttl", {
      columns: "db_name default_ttl",
      itemTasks: [credentials],
    }),
    roles(
      "static-roles",
      "db_name username alternate_username rotation_period rotation_schedule rotation_window disable_automated_rotation skip_import_rotation password",
      {
        title: "Static roles",
        columns: "db_name",
        rotates: true,
        status: rotationStatus,
        itemTasks: [
          { title: "Get credentials", path: "static-creds/*", method: "GET", fields: "" },
          { title: "Rotate password", path: "rotate-role/*" },
        ],
      },
    ),
    {
      title: "Connections",
      noun: "connection",
      list: "config/",
      item: "config/*",
      fields: "plugin_name connection_url username password allowed_roles",
      columns: "plugin_name",
      itemTasks: [
        { title: "Rotate root password", path: "rotate-root/*", danger: true },
        { title: "Reconnect", path: "reset/*" },
      ],
    },
  ],
  aws: [
    roles("roles", "credential_type policy_arns policy_document role_arns", {
      columns: "credential_type",
      itemTasks: [credentials],
    }),
    {
      title: "Configuration",
      settings: [
        { title: "Root credentials", path: "config/root", fields: "access_key secret_key region" },
        { title: "Leases", path: "config/lease" },
      ],
      tasks: [{ title: "Rotate root credentials", path: "config/rotate-root", danger: true }],
    },
  ],
  kubernetes: [
    roles(
      "roles",
      "allowed_kubernetes_namespaces service_account_name kubernetes_role_name kubernetes_role_type generated_role_rules token_default_ttl token_max_ttl",
      {
        columns: "allowed_kubernetes_namespaces token_default_ttl",
        itemTasks: [{ ...credentials, method: "POST", fields: "kubernetes_namespace ttl" }],
      },
    ),
    configuration("config", "kubernetes_host kubernetes_ca_cert service_account_jwt disable_local_ca_jwt"),
  ],
  "auth/userpass": [
    authRoles("users", "password", {
      title: "Users",
      noun: "user",
      itemTasks: [{ title: "Change password", path: "users/*/password" }],
    }),
  ],
  "auth/approle": [
    authRoles("role", "secret_id_ttl secret_id_num_uses", {
      itemTasks: [
        { title: "Get role ID", path: "role/*/role-id", method: "GET" },
        { title: "Generate secret ID", path: "role/*/secret-id", fields: "ttl num_uses" },
        { title: "List secret IDs", path: "role/*/secret-id/", method: "LIST", fields: "" },
        { title: "Destroy secret ID", path: "role/*/secret-id-accessor/destroy", danger: true },
      ],
    }),
  ],
  "auth/oidc": jwt,
  "auth/jwt": jwt,
  "auth/kubernetes": [
    authRoles("role", "bound_service_account_names bound_service_account_namespaces audience"),
    configuration("config", "kubernetes_host kubernetes_ca_cert token_reviewer_jwt"),
  ],
  "auth/cert": [
    authRoles("certs", "certificate allowed_common_names allowed_dns_sans"),
    { title: "CRLs", noun: "CRL", list: "crls/", item: "crls/*" },
    configuration("config"),
  ],
  "auth/aws": [
    authRoles("role", "bound_iam_principal_arn"),
    configuration("config/client", "access_key secret_key iam_server_id_header_value"),
  ],
  "auth/github": [
    configuration("config", `organization ${TOKEN}`),
    { title: "Teams", noun: "team", list: "map/teams/", item: "map/teams/*", columns: "value" },
    { title: "Users", noun: "user", list: "map/users/", item: "map/users/*", columns: "value" },
  ],
  "auth/ldap": [
    configuration("config", `url starttls certificate binddn bindpass userdn userattr groupdn ${TOKEN}`),
    { title: "Groups", noun: "group", list: "groups/", item: "groups/*", columns: "policies" },
    { title: "Users", noun: "user", list: "users/", item: "users/*", columns: "policies groups" },
  ],
  "auth/token": [
    roles("roles", "allowed_policies orphan renewable token_period token_explicit_max_ttl", {
      columns: "allowed_policies token_period",
      itemTasks: [{ title: "Create token", path: "create/*", fields: "policies ttl display_name" }],
      tasks: [{ title: "Create token", path: "create", fields: "policies ttl display_name" }],
    }),
  ],
  identity: [
    {
      title: "Entities",
      noun: "entity",
      list: "entity/name/",
      item: "entity/name/*",
      fields: "policies metadata disabled",
      columns: "policies id",
      people: "entities",
      status: (entity) => (entity.disabled ? { text: "Disabled", tone: "danger" } : undefined),
      tasks: [{ title: "Merge entities", path: "entity/merge", danger: true }],
    },
    {
      title: "Groups",
      noun: "group",
      list: "group/name/",
      item: "group/name/*",
      fields: "type policies member_entity_ids member_group_ids",
      columns: "type policies",
    },
    aliases("Entity aliases", "entity"),
    aliases("Group aliases", "group"),
    roles("oidc/role", "key ttl template", {
      title: "Token roles",
      columns: "key ttl",
      itemTasks: [{ title: "Generate token", path: "oidc/token/*", method: "GET" }],
    }),
    {
      title: "Token keys",
      noun: "key",
      list: "oidc/key/",
      item: "oidc/key/*",
      columns: "algorithm rotation_period",
      itemTasks: [{ title: "Rotate", path: "oidc/key/*/rotate" }],
    },
    { title: "Token issuer", settings: [{ title: "Token issuer", path: "oidc/config" }] },
  ],
  mfa: [
    {
      title: "Methods",
      noun: "method",
      list: "mfa/method/totp/",
      item: "mfa/method/totp/*",
      create: "mfa/method/totp",
      fields: "method_name issuer",
      columns: "issuer algorithm digits period",
      mfa: "methods",
    },
    {
      title: "Enforcements",
      noun: "enforcement",
      list: "mfa/login-enforcement/",
      item: "mfa/login-enforcement/*",
      fields: "mfa_method_ids auth_method_types auth_method_accessors identity_group_ids identity_entity_ids",
      mfa: "enforcements",
    },
  ],
  tools: [
    { title: "Wrap", tasks: [{ title: "Wrap", path: "wrapping/wrap", wraps: true }] },
    { title: "Unwrap", tasks: [{ title: "Unwrap", path: "wrapping/unwrap" }] },
    { title: "Look up", tasks: [{ title: "Look up", path: "wrapping/lookup" }] },
    { title: "Rewrap", tasks: [{ title: "Rewrap", path: "wrapping/rewrap" }] },
    { title: "Random", tasks: [{ title: "Generate", path: "tools/random", fields: "bytes format" }] },
    { title: "Hash", tasks: [{ title: "Hash", path: "tools/hash", fields: "input algorithm format" }] },
  ],
  system: [
    {
      title: "Rate limits",
      noun: "rate limit",
      list: "quotas/rate-limit/",
      item: "quotas/rate-limit/*",
      fields: "path rate interval",
      columns: "path rate interval",
    },
    {
      title: "Lease quotas",
      noun: "quota",
      list: "quotas/lease-count/",
      item: "quotas/lease-count/*",
      fields: "path max_leases",
      columns: "path max_leases",
    },
    {
      title: "Password policies",
      noun: "password policy",
      list: "policies/password/",
      item: "policies/password/*",
      itemTasks: [{ title: "Generate password", path: "policies/password/*/generate", method: "GET" }],
    },
    {
      title: "Configuration",
      settings: [
        { title: "Audit devices", path: "audit" },
        { title: "Rate limits", path: "quotas/config" },
        { title: "Key rotation", path: "rotate/config" },
      ],
      tasks: [
        { title: "Show locked users", path: "locked-users", method: "GET", fields: "" },
        { title: "Unlock a user", path: "locked-users/{}/unlock/{}" },
      ],
    },
  ],
};

/** Returns a path of the catalog as an operation's shape. */
export const shapeOf = (path: string) => path.replace(/\*|\{[^}]*\}/g, "{}");

/** Returns a tab for each list and for `config`, for a backend that the catalog lacks. */
function derive(backend: Backend): Section[] {
  const lists = backend.operations.filter(
    ({ method, parameters, shape }) =>
      method === "LIST" && parameters.length === 0 && backend.find("GET", `${shape}{}`),
  );
  return [
    ...lists.map(({ shape }) => ({
      title: shape.slice(0, -1),
      noun: "item",
      list: shape,
      item: `${shape}*`,
    })),
    configuration("config"),
  ];
}

export function sections(kind: string, backend: Backend): Section[] {
  return CATALOG[kind] ?? derive(backend);
}
