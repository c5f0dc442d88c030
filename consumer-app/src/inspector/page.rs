//! The page: one constant document for each kind of client. Its content security policy permits
//! only its own script and style sheet.

use std::sync::LazyLock;

use axum::http::header;
use axum::response::{Html, IntoResponse};
use base64::prelude::{BASE64_STANDARD, Engine};
use sha2::{Digest, Sha256};

const STYLE: &str = include_str!("page.css");

pub(super) static CONSUMER: LazyLock<Page> = LazyLock::new(|| {
    let main = include_str!("consumer.html");
    Page::new("Consumer inspector", main, include_str!("consumer.js"))
});

pub(super) static PRODUCER: LazyLock<Page> = LazyLock::new(|| {
    let main = include_str!("producer.html");
    Page::new("Producer inspector", main, include_str!("producer.js"))
});

pub(super) struct Page {
    document: String,
    policy: String,
}

impl Page {
    /// Adds a client's own elements and script to those that all pages share.
    fn new(title: &str, main: &str, own_script: &str) -> Self {
        let script = [include_str!("page.js"), own_script].concat();
        let document = include_str!("page.html")
            .replace("/* title */", title)
            .replace("<!-- main -->", main)
            .replace("/* page.css */", STYLE)
            .replace("/* page.js */", &script);
        // Browsers normalise line endings before they hash.
        let [style, script] = [STYLE, &script]
            .map(|text| BASE64_STANDARD.encode(Sha256::digest(text.replace("\r\n", "\n"))));
        let policy = format!(
            "default-src 'none'; style-src 'sha256-{style}'; script-src 'sha256-{script}'; connect-src 'self'; img-src data:; \
             base-uri 'none'; form-action 'none'; frame-ancestors 'self'; require-trusted-types-for 'script'"
        );
        Self { document, policy }
    }

    pub(super) fn response(&'static self) -> impl IntoResponse {
        (
            [(header::CONTENT_SECURITY_POLICY, self.policy.as_str())],
            Html(self.document.as_str()),
        )
    }
}
