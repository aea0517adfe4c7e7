/** Bundles the web UI into the directory that the first argument names. bundle.py runs this script. */

import { build } from "esbuild";
import { copyFileSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const output = process.argv[2];

const { metafile } = await build({
  entryPoints: ["src/main.tsx"],
  outdir: output,
  bundle: true,
  splitting: true,
  minify: true,
  loader: { ".woff2": "file" },
  format: "esm",
  target: ["chrome123", "firefox128", "safari17.5"],
  legalComments: "none",
  banner: { js: "/* The licences of the bundled libraries are in licenses.txt. */" },
  metafile: true,
});

/** Return the name, the version and the licence text of the npm package in a directory. */
function describeLicense(directory) {
  const { name, version } = JSON.parse(readFileSync(join(directory, "package.json"), "utf8"));
  const file = readdirSync(directory).find((entry) => /^licen[cs]e/i.test(entry));
  if (!file) throw new Error(`the package ${name} has no licence file`);
  return `==== ${name} ${version} ====\n\n${readFileSync(join(directory, file), "utf8")}`;
}

const packages = Object.keys(metafile.inputs).flatMap(
  (path) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? [],
);
writeFileSync(join(output, "licenses.txt"), [...new Set(packages)].sort().map(describeLicense).join("\n"));
for (const name of ["index.html", "icon.svg"]) copyFileSync(join("src", name), join(output, name));
