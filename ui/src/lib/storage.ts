// Web storage. Each function reads, writes or with null deletes an item. Browsers can disable storage.

function access(storage: () => Storage, key: string, value?: string | null): string | undefined {
  try {
    if (value === null) storage().removeItem(key);
    else if (value !== undefined) storage().setItem(key, value);
    return storage().getItem(key) ?? undefined;
  } catch {
    return undefined;
  }
}

/** Lasts as long as the tab. */
export const tabStorage = (key: string, value?: string | null) => access(() => sessionStorage, key, value);

/** Stays on disk, so it must never hold a token or server data. */
export const browserStorage = (key: "tenure.theme" | "tenure.epoch" | "tenure.sign-in", value?: string) =>
  access(() => window.localStorage, key, value);
