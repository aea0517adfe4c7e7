"""Serve the web UI, which uses the REST API to show a live view of the network.

The web UI is a client of the REST API without any state on the server, so it can do only what the user's
token permits.

Source and build
----------------
The source in `web_ui/src` is strict TypeScript, with Preact for the components and its signals for shared
state.

`web_ui/bundle.py` installs the locked npm packages without running their scripts, and runs esbuild with
Node.js. The result is not committed, but the wheel and the Debian package contain it, with the licences of
its libraries. While its checksum matches the source, npm is not needed.

`scripts/build-web-ui --check` checks the source against types that it generates from the OpenAPI document.
The build cannot use these types, because pip runs it before the Python dependencies are installed. The check
also demands a page of the manual in `state/manual.ts` for each view and each kind of problem, and refuses
import cycles.

Data flow
---------
Each list of the API is a `Resource`, which polls only while a visible component reads it. A view names failed
requests and silent hosts, so that a partial list never looks complete. A request without a reply is repeated
once, and a change has an `Idempotency-Key` for that, because Chromium drops its waiting requests when its
computer gets or loses an address.

The page only displays what the daemon decides: the health of objects, the ends of a trace, the users of an
ACL, the place of a new rule and the rules that a port forward needs.

Faults are read every 3 seconds, but the status only when they change or after 20 to 60 seconds, because it
runs `doctor` on every host. The daemon keeps no history of rates, so a chart shows what the browser has read
in the last five minutes. For Live, a host reports at most 200 kinds of allowed traffic per topology, and 50
kinds of drops.

A table renders only the rows near the visible area, which requires a fixed row height. On a phone, rows are
blocks of different heights instead, and appear 50 at a time.

The daemon aborts a migration or a capture when its request is closed, so such a request belongs to a task
that outlives the view. At most two tasks run at once, because a browser opens only six HTTP/1.1 connections
to a server.

Forms
-----
A form is a function that asks for its fields in order, and returns edits such as "insert this rule at index
2". It runs again after each key press, so a field can depend on earlier answers. It also runs again when the
daemon has answered one of its questions.

The daemon splices the edits into the user's text. The new text is stored only if the generation has not
changed since the form was loaded. Otherwise, the form loads it again and keeps its answers. It finds a rule
or an assertion by the content that the user has seen, because another change may have renumbered it.

If no rule matches a blocked packet, "Allow this traffic" proposes the least shared ACL that already has rules
for the direction, because the first such rule in another ACL would close that direction for all its users.

Security
--------
The content security policy allows only the web UI's own scripts, styles and fonts, and
`scripts/build-web-ui --check` refuses the DOM properties that parse text as HTML. The token stays in the
session storage of one tab. Because there is no cookie, another site cannot send requests in the user's name.

The editor keeps its drafts in the browser's local storage, encrypted with AES-GCM. The daemon derives the key
from the caller's name and from its key for texts, and returns it with `GET /caller`. The storage belongs to
one port, so `vswitchctl ui` takes the first free port of a fixed sequence.

Tests
-----
The tests drive Chromium with Playwright, check the views with axe-core, and fail on any unexpected message in
the console.
"""
