// The frame of a view: breadcrumbs, title, actions and CLI commands.
import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { namespaceArgument, pageNamespace } from "../lib/namespace";
import { Button } from "./controls";
import { Dialog } from "./dialog";
import { CliCommand } from "./values";

export type Crumb = readonly [label: string, href: string];

interface PageProps {
  title: string;
  crumbs?: readonly Crumb[];
  /** Shown beside the title. */
  badges?: ComponentChildren;
  description?: ComponentChildren;
  actions?: ComponentChildren;
  /** The CLI equivalents of the view. Entries that are false are left out. */
  commands?: readonly (readonly [label: string, command: string] | false)[];
  children?: ComponentChildren;
}

export function Page({ title, crumbs, badges, description, actions, commands, children }: PageProps) {
  const [showCommands, setShowCommands] = useState(false);
  useEffect(() => {
    document.title = [title, namespaceArgument(pageNamespace), "Tenure"].filter(Boolean).join(" · ");
    return () => void (document.title = "Tenure");
  }, [title]);
  return (
    <div class="page">
      <header class="page-header">
        <div class="page-title">
          {crumbs && (
            <nav class="crumbs" aria-label="Breadcrumbs">
              {crumbs.map(([label, href]) => (
                <a key={href} href={href}>
                  {label}
                </a>
              ))}
            </nav>
          )}
          <div class="row">
            <h1>{title}</h1>
            {badges}
          </div>
          {description && <p class="muted">{description}</p>}
        </div>
        <div class="row">
          {commands?.some(Boolean) && (
            <Button variant="quiet" icon="terminal" onClick={() => setShowCommands(true)}>
              CLI
            </Button>
          )}
          {actions}
        </div>
      </header>
      {children}
      {showCommands && (
        <Dialog title="CLI commands" onClose={() => setShowCommands(false)}>
          {commands?.map((entry) => entry && <CliCommand key={entry[0]} label={entry[0]} command={entry[1]} />)}
        </Dialog>
      )}
    </div>
  );
}

/** A bordered section. With `flush`, its content has no padding, which suits tables and facts. */
export function Card({
  title,
  actions,
  flush,
  children,
}: {
  title?: string;
  actions?: ComponentChildren;
  flush?: boolean;
  children: ComponentChildren;
}) {
  return (
    <section class="card">
      {title && (
        <header>
          <h2>{title}</h2>
          <div class="row">{actions}</div>
        </header>
      )}
      <div class={flush ? "flush" : "card-body stack"}>{children}</div>
    </section>
  );
}
