// Finds the token in pasted text. Only a complete token or accessor is ever reported as expired or revoked.
import { ApiError, toApiError } from "../../api/errors";
import { namespaceLabel, pageNamespace, ROOT } from "../../lib/namespace";

/** Outside the root, an accessor ends with a dot and the ID of its namespace. */
const ACCESSOR = /^[A-Za-z0-9]{24}(\.[\da-f]{32})?$/;
const SERVICE_TOKEN = /^hvs\.[A-Za-z0-9]{24}$/;
const TOKENS_IN_TEXT = /hv[sb]\.[\w-]*/g;
const ACCESSORS_IN_TEXT = /(?<![\w.-])[A-Za-z0-9]{24}(\.[\da-f]{32})?(?![\w-])/g;
const SURROUNDING_PUNCTUATION = /^[\s"'`‘’“”\\<([{]+|[\s"'`‘’“”\\>)\]},;.]+$/g;

const STILL_VALID = "The token may still be valid.";

/** Throws if the text is not an accessor, which the server would report like a revoked token's. */
export function checkAccessor(text: string): void {
  if (!ACCESSOR.test(text))
    throw new ApiError(
      "invalid",
      "This is not a valid accessor. An accessor has 24 letters and digits, without quotes. In a namespace, a dot and 32 more follow.",
    );
}

export interface TokenQuery {
  kind: "token" | "accessor";
  value: string;
}

/** Returns the tokens in the text, or else its accessors. */
function recognize(text: string): string[] {
  return [...new Set(text.match(TOKENS_IN_TEXT) ?? text.match(ACCESSORS_IN_TEXT))];
}

/** Returns what the text could stand for. The exact text is first, because a custom token can contain quotes. */
function queriesFor(text: string, recognized: string): TokenQuery[] {
  const unquoted = text.replace(SURROUNDING_PUNCTUATION, "");
  const unlabeled = unquoted.replace(/^([^=:]*[=:])?(.*\s)?/s, "").replace(SURROUNDING_PUNCTUATION, "");
  const unwrapped = unquoted.replace(/\s/g, "");

  const queries = [...new Set([text, recognized, unquoted, unlabeled, unwrapped])]
    .filter((value) => /^[!-~]+$/.test(value))
    .map((value): TokenQuery => ({ kind: "token", value }));

  if (!ACCESSOR.test(recognized)) return queries;

  queries.push({ kind: "accessor", value: recognized });
  // A double click selects a token without its prefix, which then looks like an accessor.
  if (SERVICE_TOKEN.test(`hvs.${recognized}`)) queries.push({ kind: "token", value: `hvs.${recognized}` });

  return queries;
}

function notFoundMessage(text: string, recognized: string): string {
  const caveat =
    "A mistyped value has the same result, as does one from another cluster or from a namespace that you cannot access.";
  const isAccessor = ACCESSOR.test(text.replace(SURROUNDING_PUNCTUATION, ""));
  const suffixHint =
    isAccessor && !recognized.includes(".") ? " An accessor from a namespace needs the part after its dot." : "";

  if (pageNamespace !== ROOT && (isAccessor || SERVICE_TOKEN.test(recognized) || recognized.startsWith("hvb.")))
    return `No token in ${namespaceLabel(pageNamespace)} or its descendants matches. It may still be valid in another namespace.${suffixHint}`;

  if (SERVICE_TOKEN.test(recognized)) return `The token is unknown, expired or revoked. ${caveat}`;
  if (isAccessor) return `The token with this accessor is unknown, expired or revoked. ${caveat}${suffixHint}`;
  if (text.includes("hmac-sha256:"))
    return `This is a hash from an audit log, which cannot be looked up. ${STILL_VALID}`;
  if (recognized.startsWith("hvb."))
    return "This batch token is incomplete or no longer valid, and the server cannot tell which. Check that you copied all of it.";

  return `Nothing matches this text, and it does not have the usual form of a token or an accessor. ${STILL_VALID} Check that you copied all of it, and nothing else.`;
}

/** Returns the first result of `lookUp` for the text. Throws an error that says what a miss does and does not prove. */
export async function findPasted<T>(pasted: string, lookUp: (query: TokenQuery) => Promise<T>): Promise<T> {
  const text = pasted.replace(/\p{Cf}/gu, "").trim();
  const [recognized = "", ...others] = recognize(text);
  if (others.length > 0)
    throw new ApiError("invalid", "The text contains several tokens or accessors. Look up one at a time.");

  let failure: string | undefined;
  for (const query of queriesFor(text, recognized)) {
    try {
      return await lookUp(query);
    } catch (cause) {
      const error = toApiError(cause);

      if (error.kind === "denied") failure = `You may not look up ${query.kind}s.`;
      else if (error.kind === "invalid") failure ??= `The lookup failed: ${error.message}.`;
      else if (error.kind !== "not-found") throw error;
    }
  }

  throw new ApiError("invalid", failure ? `${failure} ${STILL_VALID}` : notFoundMessage(text, recognized));
}
