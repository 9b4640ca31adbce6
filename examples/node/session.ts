import { setTimeout as sleep } from "node:timers/promises";
import { Metadata, ServiceError, status } from "@grpc/grpc-js";
import { call, connect, describe } from "./connect";
import { namespaceMetadata } from "./namespace";
import { AuthServiceClient, LoginAppRoleResponse } from "./tenure/v1/auth";
import { Auth, RenewSelfResponse, TokenServiceClient } from "./tenure/v1/token";

const DAY_MS = 86_400_000;
const OUTAGE = [status.UNAVAILABLE, status.DEADLINE_EXCEEDED];
const ttlOf = (auth?: Auth) => Number(auth?.leaseDuration?.seconds ?? Infinity) * 1000;

/** Keeps a valid token: renews it, and logs in again before its max TTL. */
export class Session {
  /** The metadata with the token and namespace. Read it for every call, because a login replaces it. */
  token = new Metadata();
  private timer?: NodeJS.Timeout;

  static async start(): Promise<Session> {
    const session = new Session();
    await session.logIn();
    return session;
  }

  /** Retries only while the cluster is unavailable. Resending a rejected secret ID would lock the role. */
  async logIn(): Promise<void> {
    const request = { roleId: process.env.ROLE_ID, secretId: process.env.SECRET_ID };
    for (;;) {
      try {
        // One check for each login suffices, because only the cluster that passed it accepts the token.
        const metadata = await namespaceMetadata();
        const { auth } = await call<LoginAppRoleResponse>((done) => connect(AuthServiceClient).loginAppRole(request, metadata, done));
        this.token = metadata.clone();
        this.token.set("authorization", `Bearer ${auth?.clientToken}`);
        return this.scheduleRenewal(ttlOf(auth));
      } catch (error) {
        if (!OUTAGE.includes((error as ServiceError).code)) throw error;
        console.warn("failed to log in; retrying:", describe(error));
        await sleep(500);
      }
    }
  }

  private scheduleRenewal(ttl: number): void {
    clearTimeout(this.timer);
    // If the server rejects the next login, the unhandled rejection ends the process.
    this.timer = setTimeout(() => void this.renew(ttl), Math.min((ttl * 2) / 3, DAY_MS)).unref();
  }

  private async renew(previous: number): Promise<void> {
    const ttl = await call<RenewSelfResponse>((done) => connect(TokenServiceClient).renewSelf({}, this.token, done)).then(
      ({ auth }) => ttlOf(auth),
      () => 0,
    );
    // A shorter TTL than before means that the max TTL is near.
    if (ttl < previous) await this.logIn();
    else this.scheduleRenewal(ttl);
  }
}
