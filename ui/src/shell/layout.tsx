// The navigation and the frame around the screens of a signed-in user.
import type { ComponentChildren } from "preact";
import { useEffect, useErrorBoundary, useLayoutEffect, useRef, useState } from "preact/hooks";
import { toApiError } from "../api/errors";
import { node } from "../api/node";
import { useReach } from "../api/rules";
import { homeNamespace } from "../api/session";
import { Button } from "../components/controls";
import { Icon } from "../components/icon";
import { Page } from "../components/page";
import { Reports } from "../components/reports";
import { SnapshotNotice } from "../components/snapshot-notice";
import { Empty, ErrorState, Notice } from "../components/states";
import { pageNamespace, ROOT } from "../lib/namespace";
import { href, hrefIn, navigate, type Route, useRoute } from "../lib/router";
import { useStore } from "../lib/store";
import { SCREENS, screensIn } from "../screens";
import { HeldTotpSecret } from "../screens/mfa/secret";
import { Account, ExpiryWarning } from "./account";
import { NamespaceGate } from "./namespace-gate";
import { NamespaceSwitcher } from "./namespace-switcher";

function Navigation({ section }: { section: string }) {
  const can = useReach(SCREENS.flatMap((screen) => screen.needs?.map(([path]) => path) ?? []));
  const shown = screensIn(pageNamespace).filter(
    (screen) => screen.needs?.some(([path, capability]) => can(path, capability)) ?? true,
  );
  return (
    <nav aria-label="Main">
      {shown.map((screen, index) => (
        <div key={screen.section}>
          {screen.group !== shown[index - 1]?.group && <div class="nav-group">{screen.group}</div>}
          <a href={href(screen.section)} aria-current={screen.section === section ? "page" : undefined}>
            <Icon name={screen.icon} />
            {screen.title}
          </a>
        </div>
      ))}
    </nav>
  );
}

/** Confines a rendering error to its screen. */
function Boundary({ children }: { children: ComponentChildren }) {
  const [error, reset] = useErrorBoundary((cause) => reportError(cause)) as [unknown, () => void];
  return <>{error ? <ErrorState error={toApiError(error)} retry={reset} /> : children}</>;
}

function CurrentScreen({ route }: { route: Route }): ComponentChildren {
  const screen = SCREENS.find((each) => each.section === route.section);
  if (!screen)
    return (
      <Page title="Page not found">
        <Empty title="The console has no page at this address" />
      </Page>
    );

  if (screen.rootOnly && pageNamespace !== ROOT)
    return (
      <Page title={screen.title}>
        <Empty icon={screen.icon} title="This page is available only in the root namespace">
          {homeNamespace() === ROOT && <Button href={hrefIn(ROOT, screen.section)}>Open it in the root</Button>}
        </Empty>
      </Page>
    );

  return <screen.component route={route} />;
}

function focusSearch(event: KeyboardEvent): void {
  const typing = event.target instanceof Element && event.target.closest("input, textarea, select, dialog");
  const search = document.querySelector<HTMLElement>("main input[type=search]");
  if (event.key !== "/" || event.ctrlKey || event.metaKey || typing || !search) return;
  event.preventDefault();
  search.focus();
}

export function Layout() {
  const route = useRoute();
  const { seal, unreachable } = useStore(node);
  const [menuOpen, setMenuOpen] = useState(false);
  const main = useRef<HTMLElement>(null);
  useEffect(() => {
    addEventListener("keydown", focusSearch);
    return () => removeEventListener("keydown", focusSearch);
  }, []);
  useLayoutEffect(() => {
    // "vault" starts the URLs of Vault's console, which may be bookmarked.
    if (route.section === "" || route.section === "vault")
      navigate(hrefIn(pageNamespace || homeNamespace(), "secrets"), { replace: true });
    if (!main.current?.contains(document.activeElement)) main.current?.focus();
  }, [route.section, route.path]);
  useLayoutEffect(() => setMenuOpen(false), [route]);
  return (
    <div class="layout">
      <button type="button" class="skip button" onClick={() => main.current?.focus()}>
        Skip to content
      </button>
      <aside class={menuOpen ? "sidebar open" : "sidebar"}>
        <div class="brand">
          <img src="/ui/icon.svg" alt="" width={26} height={26} />
          <span class="truncate">
            Tenure<small>{seal?.cluster_name}</small>
          </span>
          <Button
            variant="quiet"
            icon={menuOpen ? "close" : "menu"}
            label="Menu"
            expanded={menuOpen}
            onClick={() => setMenuOpen(!menuOpen)}
          />
        </div>
        <NamespaceSwitcher />
        <Navigation section={route.section} />
        <Account />
      </aside>
      <main ref={main} tabIndex={-1}>
        <Reports />
        <SnapshotNotice />
        {unreachable && (
          <Notice tone="warning">This node is not responding. The console reconnects when it is back.</Notice>
        )}
        <ExpiryWarning />
        <NamespaceGate>
          <Boundary key={route.section}>
            <CurrentScreen route={route} />
          </Boundary>
        </NamespaceGate>
      </main>
      <HeldTotpSecret />
    </div>
  );
}
