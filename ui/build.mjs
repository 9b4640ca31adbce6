// Builds dist/ from src/, with the same bytes on every machine. `--check` compares instead of
// writing, and `--tests` bundles tests/ into build/tests.mjs.
import { execFileSync } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { gzipSync } from "node:zlib";
import { build } from "esbuild";

const MAX_GZIPPED_BYTES = 300_000;
// These packages ship no license file.
const NOTICES = {
  "@bufbuild/protobuf":
    "Copyright Buf Technologies, Inc.\n\n" + readFileSync(new URL("licenses/protobuf.txt", import.meta.url), "utf8"),
  "@connectrpc/connect": "Copyright The Connect Authors",
  "@connectrpc/connect-web": "Copyright The Connect Authors",
};

const root = import.meta.dirname;
process.chdir(root);

function generateStubs() {
  const plugins = [{ local: "node_modules/.bin/protoc-gen-es", out: "src/gen", opt: "target=ts" }];
  const template = JSON.stringify({ version: "v2", clean: true, plugins });
  const options = ["--path", "../proto/tenure/v1", "--template", template];
  execFileSync("node_modules/.bin/buf", ["generate", "../proto", ...options], { stdio: "inherit" });
}

/** Returns a comment with the name, license and copyright notice of each bundled package. */
function credits() {
  const { dependencies } = JSON.parse(readFileSync("package.json", "utf8"));
  const entries = Object.keys(dependencies).map((name) => {
    const directory = `node_modules/${name}`;
    const { version, license } = JSON.parse(readFileSync(`${directory}/package.json`, "utf8"));
    const file = readdirSync(directory).find((entry) => /^licen[cs]e/i.test(entry));
    const notice = NOTICES[name] ?? readFileSync(`${directory}/${file}`, "utf8");
    return `${name} ${version}, ${license}\n\n${notice.trim()}`;
  });
  return `/*! The Tenure console, Apache-2.0. It includes these packages:\n\n${entries.join("\n\n---\n\n")}\n*/`;
}

async function bundle() {
  const { outputFiles } = await build({
    entryPoints: [{ in: "src/main.tsx", out: "app" }],
    absWorkingDir: root,
    outdir: "dist",
    bundle: true,
    minify: true,
    format: "esm",
    target: ["es2022", "chrome123", "firefox124", "safari17.5"],
    legalComments: "none",
    footer: { js: credits() },
    write: false,
  });
  const files = new Map(outputFiles.map((file) => [file.path.split("/").pop(), Buffer.from(file.contents)]));
  for (const name of ["index.html", "icon.svg"]) files.set(name, readFileSync(`src/${name}`));
  return files;
}

function fail(message) {
  console.error(message);
  process.exit(1);
}

generateStubs();
if (process.argv.includes("--tests")) {
  const imports = readdirSync("tests")
    .filter((name) => name.endsWith(".test.ts"))
    .sort()
    .map((name) => `import "./${name}";`);
  const contents = `${imports.join("")} import { main } from "./harness/runner"; await main();`;
  const options = { bundle: true, platform: "node", format: "esm", packages: "external", sourcemap: "inline" };
  await build({ stdin: { contents, resolveDir: `${root}/tests` }, outfile: "build/tests.mjs", ...options });
} else {
  const files = await bundle();
  const gzipped = [...files.values()].reduce((sum, bytes) => sum + gzipSync(bytes).length, 0);
  if (gzipped > MAX_GZIPPED_BYTES) fail(`the bundle has ${gzipped} bytes gzipped; the limit is ${MAX_GZIPPED_BYTES}`);
  if (process.argv.includes("--check")) {
    const committed = readdirSync("dist");
    const differs = (name) => !committed.includes(name) || !files.get(name)?.equals(readFileSync(`dist/${name}`));
    const stale = [...new Set([...committed, ...files.keys()])].filter(differs);
    if (stale.length > 0) fail(`ui/dist is out of date (${stale.join(", ")}); run \`make ui\` and commit the result`);
  } else {
    mkdirSync("dist", { recursive: true });
    for (const [name, bytes] of files) writeFileSync(`dist/${name}`, bytes);
  }
  console.log(`console: ${Math.round(gzipped / 1000)} KB gzipped`);
}
