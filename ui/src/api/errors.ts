import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import { Code, ConnectError } from "@connectrpc/connect";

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
  ) {
    super(message);
  }

  /** Whether the same request may succeed later. */
  get transient(): boolean {
    return this.kind === "unavailable" || this.kind === "network";
  }
}

export const networkError = () => new ApiError("network", "The server did not respond.");

const KINDS: Partial<Record<Code, ErrorKind>> = {
  [Code.Unauthenticated]: "unauthenticated",
  [Code.PermissionDenied]: "denied",
  [Code.NotFound]: "not-found",
  [Code.Unavailable]: "unavailable",
  [Code.DeadlineExceeded]: "unavailable",
  [Code.ResourceExhausted]: "unavailable",
  [Code.Aborted]: "unavailable",
};

/** Returns the first field of the status's google.rpc.ErrorInfo. */
function errorReason(error: ConnectError): string {
  for (const detail of error.details) {
    if (!("type" in detail) || detail.type !== "google.rpc.ErrorInfo") continue;
    const reader = new BinaryReader(detail.value);
    while (reader.pos < reader.len) {
      const [field, type] = reader.tag();
      if (field === 1 && type === WireType.LengthDelimited) return reader.string();
      reader.skip(type);
    }
  }
  return "";
}

/** Converts anything that a request throws. */
export function toApiError(error: unknown): ApiError {
  if (error instanceof ApiError) return error;
  if (!(error instanceof ConnectError)) return new ApiError("invalid", error instanceof Error ? error.message : String(error));
  const reason = errorReason(error);
  if (reason === "" && [Code.Unknown, Code.Canceled, Code.Internal].includes(error.code)) return networkError();
  return new ApiError(KINDS[error.code] ?? "invalid", error.rawMessage, reason);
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
