import { render } from "preact";
import { renewDuringActivity } from "./api/renewal";
import { App } from "./shell/app";
import "./styles/index.css";

renewDuringActivity();
const root = document.getElementById("app");
if (root) render(<App />, root);
