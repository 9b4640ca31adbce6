// The color theme, which is the only thing that the console keeps in localStorage.
import { Store } from "../lib/store";

const STORAGE_KEY = "tenure.theme";

function stored(): string {
  try {
    return window.localStorage.getItem(STORAGE_KEY) ?? "system";
  } catch {
    return "system";
  }
}

/** "system", "light" or "dark". */
export const theme = new Store(stored());
document.documentElement.dataset.theme = theme.value;

theme.subscribe(() => {
  document.documentElement.dataset.theme = theme.value;
  try {
    window.localStorage.setItem(STORAGE_KEY, theme.value);
  } catch {
    // Without storage, the choice lasts until the next reload.
  }
});
