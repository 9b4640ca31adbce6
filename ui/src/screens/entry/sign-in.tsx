// Signs in with a token, a password or an OIDC provider. The URL stays that of the requested view.
import { useLayoutEffect, useState } from "preact/hooks";
import { ApiError } from "../../api/errors";
import { type Envelope, write } from "../../api/http";
import { type Mount, visibleMounts } from "../../api/mounts";
import { node } from "../../api/node";
import { signIn } from "../../api/token";
import { Button, Form, Segments, TextField } from "../../components/controls";
import { ErrorNotice, Loading } from "../../components/states";
import { CliCommand } from "../../components/values";
import { cli } from "../../lib/command";
import { hasHeldDrafts } from "../../lib/drafts";
import { type Action, useAction, useLoad } from "../../lib/hooks";
import { href } from "../../lib/router";
import { useStore } from "../../lib/store";
import { MfaPrompt } from "../mfa/prompt";
import type { MfaRequirement } from "../mfa/requirement";
import { EntryFrame } from "./frame";
import { startOidcLogin, takeOidcCallback } from "./oidc";

const METHODS = [
  ["token", "Token"],
  ["userpass", "Userpass"],
  ["ldap", "LDAP"],
  ["oidc", "OIDC"],
] as const;
type Method = (typeof METHODS)[number][0];

const serves = (mount: Mount, method: Method) => mount.type === method || (mount.type === "jwt" && method === "oidc");
const trimSlashes = (path: string) => path.trim().replace(/^\/+|\/+$/g, "");

async function acceptToken(token: string | undefined): Promise<void> {
  if (!token) throw new ApiError("invalid", "The login returned no token.");
  await signIn(token);
}

interface MethodFormProps {
  method: Method;
  mounts: Mount[];
  action: Action;
  /** Renders nothing, but keeps the name and the mount path for another attempt. */
  hidden: boolean;
  finishLogin: (login: Promise<Envelope>) => Promise<void>;
}

function MethodForm({ method, mounts, action, hidden, finishLogin }: MethodFormProps) {
  const [path, setPath] = useState(trimSlashes(mounts[0]?.path ?? method));
  const [name, setName] = useState("");
  const [secret, setSecret] = useState("");
  const mount = trimSlashes(path);
  const submit = async () => {
    if (method === "token") return signIn(secret.trim());
    try {
      await (method === "oidc"
        ? startOidcLogin(mount, name)
        : finishLogin(write(`auth/${mount}/login/${name}`, { password: secret })));
      setSecret("");
    } catch (error) {
      // Without a token, the server does not disclose whether a path exists.
      const unknownPath = error instanceof ApiError && ["denied", "unauthenticated", "not-found"].includes(error.kind);
      throw unknownPath ? new ApiError("invalid", `${error.message}\nCheck the mount path, auth/${mount}/.`) : error;
    }
  };

  const hasDrafts = useStore(hasHeldDrafts);
  if (hidden) return null;

  // Leaving the page for the provider would lose the drafts. This tab gets the session of the new one.
  if (hasDrafts && method === "oidc")
    return (
      <a class="button primary" href={href("secrets")} target="_blank" rel="noopener">
        Sign in from a new tab
      </a>
    );
  const parameters = name === "" ? [] : [`${method === "oidc" ? "role" : "username"}=${name}`];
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
      <CliCommand
        command={
          method === "token" ? cli("login") : cli("login", { method, path: mount !== method && mount }, ...parameters)
        }
      />
    </Form>
  );
}

export function SignIn() {
  const advertised = useLoad(
    (signal) =>
      visibleMounts(signal).then(
        ({ auth }) => auth,
        () => [],
      ),
    [],
  ).data;
  const isSnapshot = useStore(node).seal?.snapshot_time !== undefined;
  const [chosen, setChosen] = useState<Method>();
  const [requirement, setRequirement] = useState<MfaRequirement>();
  const action = useAction();

  const finishLogin = async (login: Promise<Envelope>): Promise<void> => {
    const { auth } = await login;
    if (auth?.mfa_requirement) setRequirement(auth.mfa_requirement as MfaRequirement);
    else await acceptToken(auth?.client_token);
  };

  const abortMfa = (error?: ApiError): void => {
    setRequirement(undefined);
    if (error) action.run(() => Promise.reject(error));
  };

  useLayoutEffect(() => {
    const login = takeOidcCallback();
    if (!login) return;
    setChosen("oidc");
    action.run(() => finishLogin(login));
  }, []);
  const preferred = (["oidc", "ldap", "userpass"] as const).find((each) =>
    advertised?.some((mount) => serves(mount, each)),
  );
  const method = chosen ?? preferred ?? "token";
  const choose = (value: Method) => {
    setChosen(value);
    action.run(() => Promise.resolve()); // Clears the previous method's error.
  };
  return (
    <EntryFrame title={requirement ? "Verify your sign-in" : "Sign in"}>
      {advertised ? (
        <>
          {requirement ? (
            <MfaPrompt requirement={requirement} onToken={acceptToken} onAbort={abortMfa} />
          ) : (
            !isSnapshot && <Segments label="Sign-in method" value={method} options={METHODS} onInput={choose} />
          )}
          <MethodForm
            key={method}
            method={method}
            mounts={advertised.filter((mount) => serves(mount, method))}
            action={action}
            hidden={requirement !== undefined}
            finishLogin={finishLogin}
          />
        </>
      ) : (
        <Loading />
      )}
    </EntryFrame>
  );
}
