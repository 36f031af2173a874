//! Headless Chromium, driven through W3C WebDriver.

use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::programs::Process;
use crate::{has, http, until};

/// The key under which WebDriver names an element.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";

pub(crate) struct Browser {
    address: String,
    session: String,
    _driver: Process,
    /// Holds the browser's profile and downloads.
    pub(crate) folder: TempDir,
}

/// Returns the driver and its address, or its output if it fails. The driver picks a port that is free for IPv6, and
/// exits if that port is taken for IPv4.
fn start_driver() -> Result<(Process, String), Vec<String>> {
    let mut command = Command::new("chromedriver");
    command.arg("--port=0").stdout(Stdio::piped()).stderr(Stdio::null());
    let (mut driver, mut said) = (Process(command.spawn().unwrap()), Vec::new());
    let lines = BufReader::new(driver.0.stdout.as_mut().unwrap()).lines().map(Result::unwrap);
    let mut lines = lines.inspect(|line| said.push(line.clone()));
    let port =
        lines.find_map(|line| Some(line.split_once("successfully on port ")?.1.replace('.', "")));
    port.map(|port| (driver, format!("127.0.0.1:{port}"))).ok_or(said)
}

impl Browser {
    /// Opens this URL in a new browser. Returns `None` if `chromedriver` is not installed.
    pub(crate) fn open(url: &str) -> Option<Self> {
        has("chromedriver").then_some(())?;
        let ((driver, address), folder) =
            (until(start_driver, Result::is_ok).unwrap(), TempDir::new().unwrap());
        let flags = "--headless --disable-gpu --disable-quic --no-first-run --disable-background-networking \
            --disable-component-update --disable-sync --disable-dev-shm-usage --hide-scrollbars";
        let mut args: Vec<_> = flags.split(' ').map(ToOwned::to_owned).collect();
        args.push(format!("--user-data-dir={}", folder.path().join("profile").display()));
        // Chromium does not start as root with its sandbox.
        args.extend(nix::unistd::geteuid().is_root().then(|| "--no-sandbox".to_owned()));
        let options = json!({"args": args, "prefs": {"download.default_directory": folder.path()}});
        let wanted =
            json!({"goog:chromeOptions": options, "goog:loggingPrefs": {"browser": "SEVERE"}});
        let mut browser = Self { address, session: String::new(), _driver: driver, folder };
        let session = browser.post("", &json!({"capabilities": {"alwaysMatch": wanted}}));
        browser.session = format!("/{}", session["sessionId"].as_str().unwrap());
        browser.resize(800);
        browser.go(url);
        Some(browser)
    }

    fn send(&self, method: &str, path: &str, body: &str) -> Result<Value, String> {
        let head =
            format!("{method} /session{}{path} HTTP/1.1\r\nHost: {}", self.session, self.address);
        let (status, _, body) =
            http::send(&self.address, &head, body).map_err(|it| it.to_string())?;
        if status == 200 {
            Ok(serde_json::from_str::<Value>(&body).unwrap()["value"].take())
        } else {
            Err(body)
        }
    }

    pub(crate) fn post(&self, path: &str, body: &Value) -> Value {
        self.send("POST", path, &body.to_string()).unwrap()
    }

    pub(crate) fn go(&self, url: &str) {
        self.post("/url", &json!({"url": url}));
    }

    pub(crate) fn run(&self, script: &str) -> Value {
        self.post("/execute/sync", &json!({"script": script, "args": []}))
    }

    /// Acts on an element once it is there. The page replaces its elements every two seconds.
    #[track_caller]
    pub(crate) fn act(&self, (using, value): (&str, &str), action: &str, body: &Value) {
        let act = || {
            let found = self.send(
                "POST",
                "/element",
                &json!({"using": using, "value": value}).to_string(),
            )?;
            self.send(
                "POST",
                &format!("/element/{}/{action}", found[ELEMENT].as_str().unwrap()),
                &body.to_string(),
            )
        };
        until(act, Result::is_ok).unwrap();
    }

    /// Clicks the first link whose text contains `text`.
    #[track_caller]
    pub(crate) fn click(&self, text: &str) {
        self.act(("partial link text", text), "click", &json!({}));
    }

    pub(crate) fn search(&self, text: &str) {
        self.act(("css selector", "input"), "clear", &json!({}));
        self.act(("css selector", "input"), "value", &json!({"text": format!("{text}\u{e007}")}));
    }

    /// Waits until the first element that matches the selector shows all these texts, and returns its text.
    #[track_caller]
    pub(crate) fn shows(&self, selector: &str, texts: &[&str]) -> String {
        let script = format!(
            "return [document.querySelector({})?.innerText, document.body.innerText]",
            Value::from(selector)
        );
        let has_all = |seen: &Value| {
            seen[0].as_str().is_some_and(|it| texts.iter().all(|text| it.contains(text)))
        };
        until(|| self.run(&script), has_all)[0].as_str().unwrap().to_owned()
    }

    /// Returns the errors that the page has logged, including violations of its content security policy.
    pub(crate) fn errors(&self) -> Value {
        self.post("/se/log", &json!({"type": "browser"}))
    }

    pub(crate) fn emulate(&self, what: &str, params: &Value) {
        self.post(
            "/goog/cdp/execute",
            &json!({"cmd": format!("Emulation.{what}"), "params": params}),
        );
    }

    fn resize(&self, height: u64) {
        let metrics =
            json!({"width": 1280, "height": height, "deviceScaleFactor": 1, "mobile": false});
        self.emulate("setDeviceMetricsOverride", &metrics);
    }

    /// Saves the screenshots `NAME-light.png` and `NAME-dark.png` in the folder `STARLINGS_PICTURES`, or else in cargo's
    /// temporary folder for tests.
    pub(crate) fn picture(&self, name: &str) {
        let folder = std::env::var_os("STARLINGS_PICTURES")
            .unwrap_or_else(|| env!("CARGO_TARGET_TMPDIR").into());
        self.resize(
            self.run("return Math.ceil(document.body.getBoundingClientRect().height)")
                .as_u64()
                .unwrap()
                .min(1300),
        );
        for scheme in ["light", "dark"] {
            self.emulate(
                "setEmulatedMedia",
                &json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]}),
            );
            let png = self.send("GET", "/screenshot", "").unwrap();
            let png = data_encoding::BASE64.decode(png.as_str().unwrap().as_bytes()).unwrap();
            std::fs::write(PathBuf::from(&folder).join(format!("{name}-{scheme}.png")), png)
                .unwrap();
        }
        self.resize(800);
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        let _ = self.send("DELETE", "", "");
    }
}
