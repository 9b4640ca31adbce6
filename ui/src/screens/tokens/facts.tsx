// The details of a token.
import type { ComponentChildren } from "preact";
import { localTime } from "../../api/clock";
import { IdentityLink, useIdentityNames } from "../../components/identities";
import { Card } from "../../components/page";
import { CopyButton, Countdown, Facts, Time } from "../../components/values";
import type { TokenInfo } from "../../gen/tenure/v1/token_pb";
import { formatDuration } from "../../lib/format";
import { namespaceLabel, pageNamespace, ROOT } from "../../lib/namespace";
import { href } from "../../lib/router";
import { PolicyLinks } from "../policies/links";
import { effectiveExpiry, roleOf } from "./model";

export interface Access {
  policies: readonly string[];
  identityPolicies: readonly string[];
  confined: boolean;
}

/** Returns the entries of `Facts` that describe a token's policies. */
export function policyFacts(
  { policies, identityPolicies, confined }: Access,
  show: (names: readonly string[]) => ComponentChildren,
) {
  return [
    ["Policies", policies.length > 0 ? show(policies) : <span class="muted">None</span>],
    identityPolicies.length > 0 && (["Identity policies", show(identityPolicies)] as const),
    confined && (["Confined", "The policies of its entity restrict it, but grant it nothing"] as const),
  ] as const;
}

export function TokenFacts({ token, linked }: { token: TokenInfo; linked: boolean }) {
  const names = useIdentityNames().entity;
  const seconds = (label: string, value?: { seconds: bigint }) =>
    value !== undefined && ([label, formatDuration(Number(value.seconds))] as const);
  const foreign = token.namespacePath !== pageNamespace;
  const parent = <code>{token.parentAccessor}</code>;
  const metadata = Object.entries(token.meta).map(([key, value]) => (
    <div key={key}>
      <code>
        {key}={value}
      </code>
    </div>
  ));
  return (
    <div class="grid">
      <Card title="Identity" flush>
        <Facts
          facts={[
            token.accessor !== "" && [
              "Accessor",
              <div class="value">
                <code>{token.accessor}</code>
                <CopyButton text={token.accessor} label="Copy accessor" />
              </div>,
            ],
            (foreign || pageNamespace !== ROOT) && ["Namespace", namespaceLabel(token.namespacePath)],
            ...policyFacts(token, (names) => <PolicyLinks names={names} foreign={foreign} />),
            ["Issued by", token.path],
            roleOf(token) !== "" && ["Role", roleOf(token)],
            token.entityId !== "" && ["Entity", <IdentityLink id={token.entityId} names={names} />],
            token.entityDisabled && [
              "Blocked",
              "While the entity is disabled, every request with this token is denied",
            ],
            token.boundCidrs.length > 0 && ["Networks", token.boundCidrs.join(", ")],
            metadata.length > 0 && ["Metadata", metadata],
          ]}
        />
      </Card>
      <Card title="Lifetime" flush>
        <Facts
          facts={[
            [
              "Expires in",
              <>
                <Countdown until={effectiveExpiry(token)} />
                {token.ancestorExpireTime && ", with an ancestor"}
              </>,
            ],
            ["Created", <Time value={localTime(token.issueTime) ?? NaN} />],
            token.lastRenewalTime !== undefined && [
              "Renewed",
              <Time value={localTime(token.lastRenewalTime) ?? NaN} />,
            ],
            seconds("Period", token.period),
            seconds("Maximum TTL", token.explicitMaxTtl),
            token.numUses !== undefined && ["Uses left", token.numUses],
            token.orphan
              ? ["Parent", <span class="muted">None</span>]
              : token.parentAccessor !== "" && [
                  "Parent",
                  linked ? <a href={href("tokens", token.parentAccessor)}>{parent}</a> : parent,
                ],
          ]}
        />
      </Card>
    </div>
  );
}
