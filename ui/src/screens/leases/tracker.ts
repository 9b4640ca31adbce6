// Merges the lists and the events of the leases under one prefix. An event reports that a lease is no longer valid,
// but only a later list shows whether its credential is gone.
import { localTime } from "../../api/clock";
import { type LeaseEvent, LeaseEventKind } from "../../gen/tenure/v1/lease_pb";
import { type Lease, type LeaseList, MAX_LEASES } from "./model";

/** How long a lease stays in the list after its revocation has finished. */
const LINGER_MILLISECONDS = 30_000;
/** The browser knows the cluster's time to about this precision. */
const CLOCK_TOLERANCE_MILLISECONDS = 2000;

interface Tracked extends Lease {
  /** The revision of the last event that changed the lease. */
  revision?: bigint;
  /** Why the lease is no longer valid. */
  cause?: "Revoked" | "Expired";
  /** When a list first lacked the lease. */
  goneAt?: number;
}

function guessCause({ expiresAt = Infinity }: Lease): "Revoked" | "Expired" {
  return expiresAt < Date.now() + CLOCK_TOLERANCE_MILLISECONDS ? "Expired" : "Revoked";
}

export class LeaseTracker {
  private byId = new Map<string, Tracked>();
  private owners = new Map<string, Lease>();
  private list?: LeaseList;

  get rows(): Lease[] {
    return [...this.byId.values()];
  }

  /** Returns the leases that `list` lacks, and whose revocation is not known to have finished. */
  missingFrom(list: LeaseList): Lease[] {
    const listed = new Set(list.rows.map(({ id }) => id));

    return [...this.byId.values()].filter(
      ({ id, goneAt, revision = 0n }) => !listed.has(id) && goneAt === undefined && revision <= list.revision,
    );
  }

  /** Adopts a list, except for the leases that later events have changed. */
  adopt(list: LeaseList): void {
    const isComparable = !list.truncated && list.coverage.join() === this.list?.coverage.join();
    const next = new Map<string, Tracked>(list.rows.map((lease) => [lease.id, lease]));

    for (const known of this.byId.values()) {
      const { id, owner, ownerName, revision = 0n, goneAt = Date.now(), cause = guessCause(known) } = known;
      const listed = next.get(id);

      if (revision > list.revision) next.set(id, known);
      // A list omits the owner of a lease that is being revoked.
      else if (listed?.ending) next.set(id, { ...listed, owner, ownerName, cause });
      else if (!listed && isComparable && !list.unverified?.has(id) && Date.now() - goneAt < LINGER_MILLISECONDS)
        next.set(id, { ...known, cause, ending: cause, unlisted: false, goneAt });
    }

    this.list = list;
    this.byId = next;
    this.owners = new Map(list.rows.filter(({ owner }) => owner !== "").map((lease) => [lease.owner, lease]));
  }

  apply(event: LeaseEvent): void {
    const { kind, subject, revision } = event;
    if (revision <= (this.list?.revision ?? 0n)) return;

    // The events of the individual leases follow those of a prefix or a token only as they are deleted.
    if (subject.case === "prefix") this.invalidateAll(({ id }) => id.startsWith(`${subject.value}/`), event);
    if (subject.case === "tokenAccessor" && this.owners.has(subject.value))
      this.invalidateAll(({ owner }) => owner === subject.value, event);
    if (subject.case !== "leaseId") return;

    if (kind === LeaseEventKind.GRANTED || kind === LeaseEventKind.RENEWED) this.extend(subject.value, event);
    else this.invalidate(this.byId.get(subject.value), event);
  }

  private extend(id: string, { revision, expireTime, ownerAccessor: owner }: LeaseEvent): void {
    const known = this.byId.get(id);
    if (!known && this.byId.size >= MAX_LEASES) return;

    const lease = known ?? { id, owner, ownerName: this.owners.get(owner)?.ownerName ?? "" };
    const expiresAt = Math.min(localTime(expireTime) ?? Infinity, known?.tokenExpiresAt ?? Infinity);
    this.byId.set(id, { ...lease, expiresAt, revision, unlisted: true });
  }

  private invalidate(lease: Tracked | undefined, { kind, revision }: LeaseEvent): void {
    if (!lease || lease.ending) return;

    const cause = kind === LeaseEventKind.EXPIRED ? "Expired" : "Revoked";
    this.byId.set(lease.id, { ...lease, ending: "Revoking", cause, revision, unlisted: true });
  }

  private invalidateAll(isCovered: (lease: Lease) => boolean, event: LeaseEvent): void {
    for (const lease of this.byId.values()) if (isCovered(lease)) this.invalidate(lease, event);
  }
}
