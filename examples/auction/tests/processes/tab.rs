//! A browser tab with an account of its own.

use serde_json::{Value, json};

use crate::browser::Browser;

pub struct Tab<'a> {
    browser: &'a Browser,
    handle: Value,
    pub name: &'a str,
}

impl<'a> Tab<'a> {
    pub fn sign_up(browser: &'a Browser, address: &str, name: &'a str) -> Self {
        let handle = browser.post("/window/new", &json!({"type": "tab"}));
        let tab = Self { browser, handle, name };
        tab.select().go(&format!("http://{address}/"));
        tab.enter("name", name);
        tab.enter("email", "bidder@example.org\n");
        browser.shows("#user", &[name]);
        browser.click("Blue porcelain vase");
        tab
    }

    pub fn select(&self) -> &Browser {
        self.browser.post("/window", &self.handle);
        self.browser
    }

    pub fn enter(&self, field: &str, text: &str) {
        let input = format!("input[name={field}]");
        self.select().act(("css selector", &input), "value", &json!({"text": text}));
    }

    /// Bids, and waits until these tabs show the bid as the highest.
    #[track_caller]
    pub fn bid(&self, amount: u32, tabs: &[Self]) {
        self.enter("amount", &format!("{amount}\n"));
        all_show(tabs, "#bids li", &[self.name, &format!("€{amount}")]);
    }

    fn screenshot(&self, scheme: &str) -> String {
        let size = json!({"width": 600, "height": 520, "deviceScaleFactor": 1, "mobile": false});
        self.select().emulate("setDeviceMetricsOverride", &size);
        let features = json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]});
        self.browser.emulate("setEmulatedMedia", &features);
        let capture = json!({"cmd": "Page.captureScreenshot", "params": {}});
        let png = self.browser.post("/goog/cdp/execute", &capture);
        format!("data:image/png;base64,{}", png["data"].as_str().unwrap())
    }
}

#[track_caller]
pub fn all_show(tabs: &[Tab<'_>], selector: &str, texts: &[&str]) {
    for tab in tabs {
        tab.select().shows(selector, texts);
    }
}

/// Returns a page with screenshots of both tabs.
pub fn side_by_side(tabs: [&Tab<'_>; 2]) -> String {
    let pictures = tabs.map(|tab| {
        let [dark, light] = ["dark", "light"].map(|scheme| tab.screenshot(scheme));
        let source = format!("<source media='(prefers-color-scheme: dark)' srcset='{dark}'>");
        format!("<picture>{source}<img src='{light}' style='display: block'></picture>")
    });
    let style = "display: flex; justify-content: space-evenly; margin: 0; padding: 20px 0; background: #8a94a3";
    format!("<!doctype html><body style='{style}'>{}", pictures.concat())
}
