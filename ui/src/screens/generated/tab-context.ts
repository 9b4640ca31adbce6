import type { ComponentChildren } from "preact";
import type { Crumb } from "../../components/page";
import type { Query } from "../../lib/router";
import type { Backend } from "./backend";

/** What the views of one tab of a backend share. */
export interface TabContext {
  backend: Backend;
  query: URLSearchParams;
  /** Returns the URL of a view within the tab. */
  link: (query?: Query) => string;
  /** The breadcrumbs of a view within the tab. */
  crumbs: Crumb[];
  /** Renders the tab's own page, with the backend's title and tabs. */
  frame: (content: ComponentChildren, command?: string) => ComponentChildren;
}

export const slug = (title: string) => title.toLowerCase().replaceAll(" ", "-");
