/** The entry point of the web UI. */

import "./styles/base.css";
import "./styles/components.css";
import "./shell/shell.css";

import { render } from "preact";
import { App } from "./shell/app";
import { start } from "./shell/start";

start();
render(<App />, document.getElementById("app")!);
