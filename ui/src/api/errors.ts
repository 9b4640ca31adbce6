import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import { Code, ConnectError } from "@connectrpc/connect";
import { Store } from "../lib/store";

export type ErrorKind =
  | "unauthenticated"
  | "denied"
  | "not-found"
  | "invalid"
  /** The node responded, but cannot serve the request now. */
  | "unavailable"
  /** No response arrived. */
  | "network";

/** A failed request, over HTTP or gRPC-Web. */
export class ApiError extends Error {
  constructor(
    readonly kind: ErrorKind,
    message: string,
    /** gRPC only: the reason from errors.proto, such as "COMPACTED". */
    readonly reason = "",
    /** Whether the server failed, so that the error says nothing about the request or its object. */
    readonly isServerFault = false,
  ) {
    super(message);
  }

  /** Whether the same request may succeed later. */
  get transient(): boolean {
    return this.kind === "unavailable" || this.kind === "network";
  }
}

export const MAYBE_APPLIED = "The request may have been applied.";

export const networkError = () => new ApiError("network", "The server did not respond.");

/** Counts the failures that suggest that a namespace was deleted, or that the token lost its access to it. */
export const namespaceFailures = new Store(0);

/** Only the message identifies these failures. A missed one is noticed at the next periodic check. */
export function noteNamespaceFailure({ message }: ApiError): void {
  if (/the namespace (does not exist|is being deleted)/.test(message))
    namespaceFailures.set(namespaceFailures.value + 1);
}

const KINDS: Partial<Record<Code, ErrorKind>> = {
  [Code.Unauthenticated]: "unauthenticated",
  [Code.PermissionDenied]: "denied",
  [Code.NotFound]: "not-found",
  [Code.Unavailable]: "unavailable",
  [Code.DeadlineExceeded]: "unavailable",
  [Code.ResourceExhausted]: "unavailable",
  [Code.Aborted]: "unavailable",
};

/** Returns the values of a message's length-delimited field. */
function fieldsOf(message: Uint8Array, number: number): Uint8Array[] {
  const values = [];
  for (const reader = new BinaryReader(message); reader.pos < reader.len;) {
    const [field, type] = reader.tag();
    if (field === number && type === WireType.LengthDelimited) values.push(reader.bytes());
    else reader.skip(type);
  }
  return values;
}

const textOf = (message: Uint8Array, number: number) => new TextDecoder().decode(fieldsOf(message, number)[0]);

/** Decodes the status's google.rpc.ErrorInfo. */
export function errorInfo(error: unknown): { reason: string; applied?: string } {
  const detail = ConnectError.from(error).details.find(
    (each) => "type" in each && each.type === "google.rpc.ErrorInfo",
  )?.value;
  if (!(detail instanceof Uint8Array)) return { reason: "" };
  const applied = fieldsOf(detail, 3).find((entry) => textOf(entry, 1) === "applied");
  return { reason: textOf(detail, 1), applied: applied && textOf(applied, 2) };
}

/** Converts anything that a request throws. */
export function toApiError(error: unknown): ApiError {
  if (error instanceof ApiError) return error;
  if (!(error instanceof ConnectError))
    return new ApiError("invalid", error instanceof Error ? error.message : String(error));
  if (error.cause instanceof ApiError) return error.cause;
  const { reason } = errorInfo(error);
  if (reason === "" && [Code.Unknown, Code.Canceled, Code.Internal].includes(error.code)) return networkError();
  return new ApiError(KINDS[error.code] ?? "invalid", error.rawMessage, reason, error.code === Code.Internal);
}

/** Returns `fallback` if the request fails with one of `kinds`. */
export async function orElse<T, F>(request: Promise<T>, fallback: F, ...kinds: ErrorKind[]): Promise<T | F> {
  try {
    return await request;
  } catch (error) {
    if (kinds.includes(toApiError(error).kind)) return fallback;
    throw error;
  }
}
