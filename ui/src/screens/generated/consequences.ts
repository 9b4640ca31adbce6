// Finds out from the server what an operation will do beyond its summary, so that a dialog can say it first.
import { orElse } from "../../api/errors";
import { list, read } from "../../api/http";
import { formatDuration, plural } from "../../lib/format";
import type { Backend } from "./backend";
import { withCertificateFacts } from "./certificate";
import type { Data } from "./edits";
import { durationText, plainText, toSeconds } from "./field-values";
import type { Operation } from "./openapi";

export interface Consequences {
  notes: string[];
  /** The name that the user must type, because the operation destroys keys or data. */
  confirmText?: string;
}

interface Request {
  /** The API path of the backend. */
  prefix: string;
  /** The value of the last path parameter, or "" if there is none. */
  name: string;
  path: string;
  body: Data;
}

type Note = string | false | undefined;

interface Rule {
  /** Matches the operation's tag, method and shape. */
  operations: RegExp;
  /** Limits the rule to requests that set this boolean field. */
  flag?: string;
  needsName?: boolean;
  notes: (request: Request) => Note[] | Promise<Note[]>;
}

const FINAL_REVOCATION = "A revocation cannot be undone.";

const readIfAllowed = (path: string): Promise<Data | undefined> =>
  orElse(read(path), undefined, "denied", "not-found", "invalid");

async function describeCertificate(path: string, noun: string): Promise<Note> {
  const { common_name: name, not_after: expiry } = withCertificateFacts((await readIfAllowed(path)) ?? {});
  if (typeof expiry !== "string") return undefined;

  const seconds = (Date.parse(expiry) - Date.now()) / 1000;
  const validity = seconds > 0 ? `expires in ${formatDuration(seconds)}` : "has expired";

  return `This is the ${noun} ${name ? `for ${plainText(name)}` : "without a common name"}, which ${validity}.`;
}

async function reducedTtl({ prefix, body }: Request): Promise<Note> {
  const requested = toSeconds(plainText(body.ttl));
  if (!requested) return undefined;

  const maximum = (await readIfAllowed(`sys/mounts/${prefix}tune`))?.max_lease_ttl;
  if (typeof maximum !== "number")
    return "The TTL is reduced if it exceeds the mount's max lease TTL, which your token cannot read.";

  return (
    requested > maximum &&
    `The TTL will be reduced to ${durationText(maximum)}, the mount's max lease TTL. For a longer one, cancel and ` +
      "raise that limit in the Mount tab."
  );
}

/** The server lists the issuers to anyone. */
const listIssuers = async (prefix: string) => Object.entries((await list(`${prefix}issuers/`)).key_info ?? {});

async function newRoot(request: Request): Promise<Note[]> {
  const { length } = await listIssuers(request.prefix);

  return [
    length > 0 && `This mount already has ${plural(length, "issuer")}. This adds another root, and deletes none.`,
    !request.body.common_name && "The root will have no common name, which most clients reject.",
    await reducedTtl(request),
  ];
}

async function removedIssuer({ prefix, name }: Request): Promise<Note[]> {
  const isDefault = (await listIssuers(prefix)).some(
    ([id, { issuer_name, is_default }]) => is_default === true && [id, issuer_name, "default"].includes(name),
  );

  return [
    await describeCertificate(`${prefix}issuer/${name}/json`, "CA"),
    isDefault && "This is the default issuer. Roles that use the default cannot issue until you set another one.",
  ];
}

async function deniedName({ prefix, name }: Request): Promise<Note[]> {
  const domain = plainText((await readIfAllowed(`${prefix}config`))?.trust_domain);
  const id = domain ? `spiffe://${domain}/${name}` : `the SPIFFE ID with the path ${name}`;

  return [
    `No identity is minted for ${id} until you lift the denial. Its current identities stay denied even then.`,
    "Its agents drop their keys, and peers that use Tenure's interceptors fail its calls and cancel its streams. " +
      "Verifiers that do not check denials accept its certificates and JWTs until they expire.",
  ];
}

/** Says what happens to a login that loses its alias. `entity` is undefined if it cannot be read. */
function nextLogin(entity: Data | undefined): string {
  if (!entity)
    return (
      "The entity could not be read. If it is disabled, or an MFA enforcement covers it or its groups, a login that " +
      "loses its alias is barred. Otherwise, the next login creates a new entity, without the old one's policies."
    );

  if (entity.disabled === true)
    return (
      "The entity is disabled, so a login that loses its alias stays barred. To admit it again, create an alias " +
      "with its name, or delete its bar under All operations."
    );

  return (
    "This does not keep the person out: their next login creates a new entity, without the old one's policies. " +
    "The login is barred only if an MFA enforcement covers the entity or its groups. To block the person, disable " +
    "the entity."
  );
}

async function removedAlias({ path }: Request): Promise<Note[]> {
  const owner = plainText((await readIfAllowed(path))?.canonical_id);
  const entity = owner ? await readIfAllowed(`identity/entity/id/${owner}`) : undefined;

  return ["This revokes no tokens.", nextLogin(entity)];
}

const RULES: Rule[] = [
  { operations: /^pki POST (root\/(generate|rotate)|issuers\/generate\/root)\//, notes: newRoot },
  { operations: /^pki POST .*\/sign-intermediate$/, notes: async (request) => [await reducedTtl(request)] },
  { operations: /^pki DELETE issuer\/\{\}$/, notes: removedIssuer },
  {
    operations: /^pki POST issuer\/\{\}\/revoke$/,
    notes: async (request) => [...(await removedIssuer(request)), FINAL_REVOCATION],
  },
  {
    operations: /^pki POST revoke(-with-key)?$/,
    notes: async ({ prefix, body: { serial_number: serial } }) => [
      Boolean(serial) && (await describeCertificate(`${prefix}cert/${plainText(serial)}`, "certificate")),
      FINAL_REVOCATION,
    ],
  },
  {
    operations: /^pki DELETE root$/,
    needsName: true,
    notes: async ({ prefix }) => [
      `This deletes ${plural((await listIssuers(prefix)).length, "issuer")} and every CA private key of ${prefix}. ` +
        "A key that was not exported is lost, and the mount cannot issue until it has a new CA.",
    ],
  },
  {
    operations: /^(pki DELETE key\/\{\}|ssh DELETE config\/ca|(transit|totp) DELETE keys\/\{\})$/,
    needsName: true,
    notes: () => ["The key is lost, unless you have a copy of it."],
  },
  { operations: /^transit POST keys\/\{\}\/trim$/, needsName: true, notes: () => [] },
  { operations: /^spiffe POST denied\/\{\}$/, notes: deniedName },
  {
    operations: /^spiffe DELETE denied\/\{\}$/,
    notes: () => [
      "Any login that a role gives this name can mint again. Its running agents and SDKs do so on their own.",
    ],
  },
  {
    operations: /^spiffe POST rotate$/,
    flag: "compromised",
    needsName: true,
    notes: ({ prefix }) => [
      `This deletes every CA and JWT key of ${prefix}, and generates new ones. It cannot be undone.`,
      "All current identities become invalid, so calls fail until the services have new ones. A verifier that does " +
        "not watch the bundle trusts only the old keys until it fetches the bundle again.",
    ],
  },
  {
    operations: /^system (DELETE (mounts|auth)\/\{\}|POST (leases\/)?revoke-(force|prefix)\/)/,
    needsName: true,
    notes: () => [],
  },
  {
    operations: /^database DELETE config\/\{\}$/,
    notes: () => ["If you have rotated the root password, this deletes its only copy."],
  },
  {
    operations: /^identity DELETE entity\/(id|name)\/\{\}$/,
    notes: async ({ path }) => [nextLogin(await readIfAllowed(path))],
  },
  { operations: /^identity DELETE entity-alias\/id\/\{\}$/, notes: removedAlias },
  {
    operations: /^identity DELETE mfa\/login-enforcement\//,
    notes: () => ["The logins that it covers will need no code, unless another enforcement applies."],
  },
  {
    operations: /^auth-userpass DELETE users\/\{\}$/,
    notes: () => ["The user's entity remains, and so do its orphan tokens and its logins through other auth methods."],
  },
];

/** `values` are those of the operation's path parameters. */
export async function findConsequences(
  backend: Backend,
  operation: Operation,
  values: readonly string[],
  body: Data = {},
): Promise<Consequences> {
  const rule = RULES.find(
    ({ operations, flag }) =>
      operations.test(`${operation.tag} ${operation.method} ${operation.shape}`) && (!flag || body[flag] === true),
  );
  const { prefix } = backend;
  const name = values.at(-1) ?? "";
  const notes = (await rule?.notes({ prefix, name, path: backend.path(operation, values), body })) ?? [];

  return {
    notes: notes.filter((note) => typeof note === "string"),
    confirmText: rule?.needsName ? name || prefix.slice(0, -1) : undefined,
  };
}
