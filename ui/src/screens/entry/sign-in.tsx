// Signs in with a token, a password or an OIDC provider. The URL stays that of the requested view.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { ApiError } from "../../api/errors";
import { type Envelope, write } from "../../api/http";
import type { Mount } from "../../api/mounts";
import { node } from "../../api/node";
import { signIn } from "../../api/token";
import { Button, Form, Segments, TextField } from "../../components/controls";
import { ErrorNotice, Loading } from "../../components/states";
import { CliCommand } from "../../components/values";
import { cli } from "../../lib/command";
import { hasHeldDrafts } from "../../lib/drafts";
import { type Action, useAction } from "../../lib/hooks";
import { namespaceFlag, pageNamespace } from "../../lib/namespace";
import { hrefIn, navigate } from "../../lib/router";
import { useStore } from "../../lib/store";
import { MfaPrompt } from "../mfa/prompt";
import type { MfaRequirement } from "../mfa/requirement";
import { EntryFrame } from "./frame";
import { startOidcLogin, takeOidcCallback } from "./oidc";
import { landingUrl, type LoginTarget, useAdvertised, useLoginTarget } from "./target";

const METHODS = [
  ["token", "Token"],
  ["userpass", "Userpass"],
  ["ldap", "LDAP"],
  ["oidc", "OIDC"],
] as const;
type Method = (typeof METHODS)[number][0];

const serves = (mount: Mount, method: Method) => mount.type === method || (mount.type === "jwt" && method === "oidc");
const trimSlashes = (path: string) => path.trim().replace(/^\/+|\/+$/g, "");

function openNamespace(namespace: string): void {
  if (namespace !== pageNamespace) navigate(landingUrl(namespace), { replace: true });
}

function mayOpen({ destination }: LoginTarget): boolean {
  return (
    destination === pageNamespace ||
    !hasHeldDrafts.value ||
    confirm("Opening another namespace discards your unsaved changes. Continue?")
  );
}

async function acceptToken(token: string | undefined, target: LoginTarget): Promise<void> {
  if (!token) throw new ApiError("invalid", "The login returned no token.");
  await signIn(token, target.destination, openNamespace, target.namespace);
}

interface MethodFormProps {
  method: Method;
  /** Undefined while the namespace is malformed. */
  target?: LoginTarget;
  mounts: Mount[];
  action: Action;
  /** Renders nothing, but keeps the name and the mount path for another attempt. */
  hidden: boolean;
  finishLogin: (login: Promise<Envelope>, target: LoginTarget) => Promise<void>;
}

function MethodForm({ method, target, mounts, action, hidden, finishLogin }: MethodFormProps) {
  const [typedPath, setPath] = useState<string>();
  const [name, setName] = useState("");
  const [secret, setSecret] = useState("");
  const path = typedPath ?? trimSlashes(mounts[0]?.path ?? method);
  const mount = trimSlashes(path);

  const submit = async () => {
    if (!target) throw new ApiError("invalid", "Correct the namespace.");
    if (!mayOpen(target)) return;
    if (method === "token") return signIn(secret.trim(), target.destination, openNamespace);

    try {
      await (method === "oidc"
        ? startOidcLogin(target, mount, name)
        : finishLogin(
            write(`auth/${mount}/login/${name}`, { password: secret }, { namespace: target.namespace }),
            target,
          ));
      setSecret("");
    } catch (error) {
      // Without a token, the server does not disclose whether a path exists.
      const unknownPath = error instanceof ApiError && ["denied", "unauthenticated", "not-found"].includes(error.kind);
      throw unknownPath
        ? new ApiError("invalid", `${error.message}\nCheck the mount path, auth/${mount}/, and the namespace.`)
        : error;
    }
  };

  const hasDrafts = useStore(hasHeldDrafts);
  if (hidden) return null;

  // Leaving the page for the provider would lose the drafts. This tab gets the session of the new one.
  if (hasDrafts && method === "oidc")
    return (
      <a
        class="button primary"
        href={hrefIn(target?.namespace ?? pageNamespace, "secrets")}
        target="_blank"
        rel="noopener"
      >
        Sign in from a new tab
      </a>
    );
  const parameters = name === "" ? [] : [`${method === "oidc" ? "role" : "username"}=${name}`];
  const flags = method === "token" ? {} : { method, path: mount !== method && mount };
  return (
    <Form onSubmit={() => action.run(submit)}>
      {method === "token" && (
        <TextField label="Token" autocomplete="off" value={secret} onInput={setSecret} secret required autofocus />
      )}
      {method === "oidc" && (
        <TextField label="Role" value={name} onInput={setName} placeholder="The default role" autofocus />
      )}
      {(method === "userpass" || method === "ldap") && (
        <>
          <TextField label="Username" value={name} onInput={setName} autocomplete="username" required autofocus />
          <TextField
            label="Password"
            value={secret}
            onInput={setSecret}
            autocomplete="current-password"
            secret
            required
          />
        </>
      )}
      {method !== "token" && (
        <TextField
          label="Mount path"
          value={path}
          onInput={setPath}
          required
          suggestions={mounts.map((each) => trimSlashes(each.path))}
          hint={mounts.find((each) => each.path === `${mount}/`)?.description}
        />
      )}
      <ErrorNotice error={action.error} />
      <Button submit variant="primary" busy={action.busy}>
        {method === "oidc" ? "Continue to your provider" : "Sign in"}
      </Button>
      {target && (
        <CliCommand command={cli("login", { namespace: namespaceFlag(target.namespace), ...flags }, ...parameters)} />
      )}
    </Form>
  );
}

export function SignIn() {
  const { target, fields } = useLoginTarget();
  const advertised = useAdvertised(target?.namespace);
  const credentials = useRef<HTMLDivElement>(null);
  const isSnapshot = useStore(node).seal?.snapshot_time !== undefined;
  const [chosen, setChosen] = useState<Method>();
  // The fields can change during a login, so its second step keeps the target of the first.
  const [challenge, setChallenge] = useState<{ requirement: MfaRequirement; target: LoginTarget }>();
  const action = useAction();

  const finishLogin = async (login: Promise<Envelope>, target: LoginTarget): Promise<void> => {
    const { auth } = await login;
    if (auth?.mfa_requirement) setChallenge({ requirement: auth.mfa_requirement as MfaRequirement, target });
    else await acceptToken(auth?.client_token, target);
  };

  const abortMfa = (error?: ApiError): void => {
    setChallenge(undefined);
    if (error) action.run(() => Promise.reject(error));
  };

  useLayoutEffect(() => {
    const login = takeOidcCallback();
    if (!login || !target) return;
    setChosen("oidc");
    action.run(() => finishLogin(login, target));
  }, []);
  const preferred = (["oidc", "ldap", "userpass"] as const).find((each) =>
    advertised?.mounts.some((mount) => serves(mount, each)),
  );
  const method = chosen ?? preferred ?? "token";
  const choose = (value: Method) => {
    setChosen(value);
    action.run(() => Promise.resolve()); // Clears the previous method's error.
  };
  const mounts = advertised && advertised.namespace === target?.namespace ? advertised.mounts : [];

  return (
    <EntryFrame title={challenge ? "Verify your sign-in" : "Sign in"}>
      {advertised ? (
        <>
          {challenge ? (
            <MfaPrompt
              requirement={challenge.requirement}
              namespace={challenge.target.namespace}
              onToken={(token) => acceptToken(token, challenge.target)}
              onAbort={abortMfa}
            />
          ) : (
            <>
              <Form onSubmit={() => credentials.current?.querySelector("form")?.requestSubmit()}>{fields}</Form>
              {!isSnapshot && <Segments label="Sign-in method" value={method} options={METHODS} onInput={choose} />}
            </>
          )}
          {/* Typing selects the method, so that a namespace's preferred one cannot replace the form. */}
          <div
            ref={credentials}
            class={challenge ? "" : "stack"}
            hidden={challenge !== undefined}
            onInput={() => setChosen(method)}
          >
            <MethodForm
              key={method}
              method={method}
              target={target}
              mounts={mounts.filter((mount) => serves(mount, method))}
              action={action}
              hidden={challenge !== undefined}
              finishLogin={finishLogin}
            />
          </div>
        </>
      ) : (
        <Loading />
      )}
    </EntryFrame>
  );
}
