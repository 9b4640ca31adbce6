// The tokens screen: all trees at /ui/tokens, and one token at /ui/tokens/<accessor>.
import { useCan } from "../../api/capabilities";
import { Badge, Button } from "../../components/controls";
import { DescendantsNotice } from "../../components/descendants-notice";
import { Page } from "../../components/page";
import { Loading } from "../../components/states";
import { cli } from "../../lib/command";
import { href, type Route } from "../../lib/router";
import { TokenCounts } from "./counts";
import { CreateTokenButton } from "./create";
import { TokenDetail } from "./detail";
import { useLiveTokens } from "./live";
import { LookUpButton } from "./lookup";
import { LIST_PATH } from "./model";
import { GROUPINGS } from "./tally";
import { TokenTree } from "./tree";

function AllTokens({ policy }: { policy?: string }) {
  const live = useLiveTokens({ policy });
  return (
    <Page
      title="Tokens"
      crumbs={policy ? [["All tokens", href("tokens")]] : undefined}
      badges={policy && <Badge>With the policy {policy}</Badge>}
      description={`${policy ? "This includes tokens that have the policy through their entity or its groups." : "A token is valid only as long as its parent is."} Batch tokens are not stored, so they are not listed.`}
      commands={[
        policy
          ? ["List the tokens that have the policy directly", cli("token list", { policy })]
          : ["Print the trees", cli("token tree")],
      ]}
      actions={
        <>
          <Button href={href("tokens", "", { by: "path" })}>Count tokens</Button>
          <LookUpButton />
          <CreateTokenButton policy={policy} onCreated={live.list.reload} />
        </>
      }
    >
      {live.list.data?.descendantsOmitted && (
        <DescendantsNotice subject="tokens" command={cli("token list", { recursive: true, policy })} />
      )}
      <TokenTree live={live} />
    </Page>
  );
}

export function Tokens({ route }: { route: Route }) {
  const can = useCan([LIST_PATH]);
  const policy = route.query.get("policy") ?? undefined;
  if (route.path !== "") return <TokenDetail key={route.path} accessor={route.path} />;
  if (!can.ready) return <Loading />;
  if (!can(LIST_PATH, "sudo"))
    return (
      <TokenDetail
        description="Listing other tokens requires list and sudo on auth/token/accessors."
        action={<CreateTokenButton policy={policy} />}
      />
    );

  const by = GROUPINGS.find((each) => each === route.query.get("by"));
  if (by) return <TokenCounts by={by} />;

  return <AllTokens policy={policy} />;
}
