//! The dashboard page, assembled into one file from its sources in `page/`. It holds no data, and loads nothing but
//! reports.
//!
//! | Source | Holds |
//! |---|---|
//! | `elements.js` | elements, tables, and how values are written; all text is set as text |
//! | `token.js` | the token, how tabs share it, and why it is refused |
//! | `reports.js` | asking for reports, and rates from two answers |
//! | `dismissals.js` | the findings that the user has dismissed |
//! | `actor_findings.js` | what is wrong with actors, messages and calls, in sentences |
//! | `findings.js` | what is wrong with nodes and their stores, and the verdict on the cluster |
//! | `pictures.js` | the ring and the matrix of nodes, time lanes, sparklines |
//! | `listings.js` | tables of a report's rows, with notes on what is missing or old |
//! | `views.js` | the tabs about nodes and actors |
//! | `service_views.js` | the tabs about keyed actors, tables and jobs |
//! | `replica_views.js` | the tabs about process groups and caches |
//! | `main.js` | the address, polling, and the saved file |

const FRAME: &str = include_str!("page/frame.html");
const STYLE: &str = include_str!("page/style.css");
const SCRIPT: &str = concat!(
    "'use strict';\n",
    include_str!("page/elements.js"),
    include_str!("page/token.js"),
    include_str!("page/reports.js"),
    include_str!("page/dismissals.js"),
    include_str!("page/actor_findings.js"),
    include_str!("page/findings.js"),
    include_str!("page/pictures.js"),
    include_str!("page/listings.js"),
    include_str!("page/views.js"),
    include_str!("page/service_views.js"),
    include_str!("page/replica_views.js"),
    include_str!("page/main.js"),
);

pub(crate) fn html(nonce: &str) -> String {
    FRAME.replacen("<style>", &format!("<style nonce=\"{nonce}\">{STYLE}"), 1).replacen(
        "<script></script>",
        &format!("<script nonce=\"{nonce}\">{SCRIPT}</script>"),
        1,
    )
}

/// The content security policy: only the page's own script runs, and it cannot turn text into markup.
pub(crate) fn policy(nonce: &str) -> String {
    format!(
        "default-src 'none'; script-src 'nonce-{nonce}'; style-src 'nonce-{nonce}'; connect-src 'self'; img-src data:; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"
    )
}
