// Stores an OIDC login while the tab is at the provider.
import { tabStorage } from "./storage";

const STORAGE_KEY = "tenure.oidc";

export interface PendingLogin {
  /** The mount's namespace. */
  namespace: string;
  mount: string;
  nonce: string;
  state: string | null;
  returnTo: string;
}

export const isOidcCallback = (): boolean => /^\/ui\/vault\/auth\/.+\/oidc\/callback$/.test(location.pathname);

export function storePendingLogin(login: PendingLogin | null): void {
  tabStorage(STORAGE_KEY, login && JSON.stringify(login));
}

/** Returns the stored login, if the provider has just redirected here. */
export function returningLogin(): PendingLogin | undefined {
  const stored = isOidcCallback() && tabStorage(STORAGE_KEY);

  return stored ? (JSON.parse(stored) as PendingLogin) : undefined;
}
