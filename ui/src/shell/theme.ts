// The color theme.
import { browserStorage } from "../lib/storage";
import { Store } from "../lib/store";

const STORAGE_KEY = "tenure.theme";

/** "system", "light" or "dark". */
export const theme = new Store(browserStorage(STORAGE_KEY) ?? "system");
document.documentElement.dataset.theme = theme.value;

theme.subscribe(() => {
  document.documentElement.dataset.theme = theme.value;
  browserStorage(STORAGE_KEY, theme.value);
});
