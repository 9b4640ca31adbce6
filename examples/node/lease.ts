import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { Metadata, ServiceError } from "@grpc/grpc-js";
import { call, connect, describe } from "./connect";
import { GrantLeaseResponse, LeaseServiceClient, RenewLeaseResponse, WatchResponse } from "./tenure/v1/lease";

// A frozen node must not use up the TTL, so a renewal soon moves to another node.
const RENEWAL_TIMEOUT_MS = 3_000;
const RETRY_MS = 500;
const MAX_SILENCE_MS = 20_000;
// Lets a late timer fire before the server's expiry.
const MARGIN_MS = 100;

const leases = connect(LeaseServiceClient);

/** Tests the reason and not the status, because a proxy's own errors can have any status. */
function isLoss(error: unknown): boolean {
  const reason = (error as Partial<ServiceError>).metadata?.get("tenure-reason")[0];
  return reason === "LEASE_NOT_FOUND" || reason === "INVALID_TOKEN";
}

/** Renews a lease until it is lost. The loss is final. */
export class HeldLease {
  private readonly loss = new AbortController();
  /** Aborts when the lease is lost. Pass it to all work that depends on the lease. */
  readonly signal = this.loss.signal;
  private expiresAt = 0;
  private timer?: NodeJS.Timeout;

  private constructor(
    readonly id: string,
    private readonly token: Metadata,
  ) {}

  /** Grants a lease to `token`. A session's next token does not take it over. */
  static async grant(token: Metadata, path: string, seconds: bigint): Promise<HeldLease> {
    // With a request ID, the channel's retries create only one lease.
    const request = { path, ttl: { seconds }, requestId: randomUUID() };
    const sentAt = performance.now();
    const granted = await call<GrantLeaseResponse>((done) => leases.grantLease(request, token, done));

    const lease = new HeldLease(granted.leaseId!, token);
    lease.extend(sentAt, granted);
    void lease.keepRenewed();
    void lease.watch(path);
    return lease;
  }

  /** Reads the clock too, because after a pause of the process, the caller can run before the timer. */
  isHeld(): boolean {
    if (performance.now() >= this.expiresAt) this.expire();
    return !this.signal.aborted;
  }

  private expire(): void {
    this.loss.abort("it was not renewed in time");
  }

  /** Counts the TTL from before the request, because the response may have been delayed. */
  private extend(sentAt: number, { leaseDuration, expireTime, tokenExpireTime }: RenewLeaseResponse): void {
    // The token may expire first. Both times are the server's, so the offset of its clock does not matter.
    const shortfall = tokenExpireTime ? expireTime!.getTime() - tokenExpireTime.getTime() : 0;
    this.expiresAt = sentAt + Number(leaseDuration?.seconds ?? 0) * 1000 - shortfall - MARGIN_MS;

    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.expire(), this.expiresAt - performance.now());
  }

  /** The first renewal is immediate, so that an agent stops renewing the lease for this process. */
  private async keepRenewed(): Promise<void> {
    while (this.isHeld()) {
      const delay = (await this.renew()) ? (this.expiresAt - performance.now()) / 3 : 0;
      await sleep(Math.max(delay, RETRY_MS));
    }
  }

  private async renew(): Promise<boolean> {
    const sentAt = performance.now();
    const options = { deadline: Date.now() + RENEWAL_TIMEOUT_MS };

    try {
      const renewed = await call<RenewLeaseResponse>((done) => leases.renewLease({ leaseId: this.id }, this.token, options, done));
      this.extend(sentAt, renewed);
      return true;
    } catch (error) {
      if (isLoss(error)) this.loss.abort(describe(error));
      else console.warn("failed to renew the lease:", describe(error));
      return false;
    }
  }

  /** Reports a revocation without waiting for the next renewal. */
  private async watch(prefix: string): Promise<void> {
    while (this.isHeld()) {
      const stream = leases.watch({ prefix, endsOnly: true }, this.token);
      const silence = setTimeout(() => stream.cancel(), MAX_SILENCE_MS);

      // A renewal detects a revocation from before the watch opened.
      stream.once("data", () => void this.renew());
      stream.on("data", ({ events }: WatchResponse) => {
        silence.refresh();
        if (events?.some(({ leaseId }) => leaseId === this.id)) this.loss.abort("it was revoked or has expired");
        if (!this.isHeld()) stream.cancel();
      });
      const error = await new Promise<ServiceError | void>((resolve) => stream.on("error", resolve).on("end", resolve));

      clearTimeout(silence);
      if (error && isLoss(error)) this.loss.abort(describe(error));
      await sleep(RETRY_MS);
    }
  }
}
