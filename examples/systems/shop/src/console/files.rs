//! The files of the page and of the book. They are in the program, so the page needs no network.

use hyper::StatusCode;
use hyper::header::{CONTENT_SECURITY_POLICY, HeaderValue};
use include_dir::{Dir, include_dir};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd, html};

use crate::http::{self, Problem, Response};

pub(super) fn respond(path: &str) -> Result<Response, Problem> {
    let file = match path {
        "/" => PAGE.get_file("index.html"),
        "/book/" => BOOK.get_file("README.md"),
        _ => match path.strip_prefix("/book/") {
            Some(name) => BOOK.get_file(name),
            None => PAGE.get_file(path.trim_start_matches('/')),
        },
    };
    let file = file.ok_or_else(|| Problem::not_found(MISSING))?;
    let kind = match file.path().extension().and_then(|extension| extension.to_str()) {
        Some("md") => return Ok(render(file.contents_utf8().unwrap_or_default())),
        Some("html") => HTML,
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("svg") => return Ok(picture(file.contents())),
        _ => return Err(Problem::not_found(MISSING)),
    };
    Ok(http::typed(StatusCode::OK, kind, file.contents()))
}

fn render(markdown: &str) -> Response {
    let mut page = String::from(BOOK_HEAD);
    let mut events = Vec::new();
    let mut is_link_left_out = false;
    for event in Parser::new_ext(markdown, Options::ENABLE_TABLES) {
        match &event {
            // The rest of the repository is not in the program, so only the text of the link stays.
            Event::Start(Tag::Link { dest_url, .. }) if dest_url.starts_with("../") => {
                is_link_left_out = true;
            }
            Event::End(TagEnd::Link) if is_link_left_out => is_link_left_out = false,
            _ => events.push(event),
        }
    }
    html::push_html(&mut page, events.into_iter());
    http::typed(StatusCode::OK, HTML, page)
}

/// The pictures of the book have their styles inside.
fn picture(svg: &'static [u8]) -> Response {
    let mut response = http::typed(StatusCode::OK, "image/svg+xml", svg);
    let policy = "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'";
    response.headers_mut().insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(policy));
    response
}

static PAGE: Dir<'_> = include_dir!("$CARGO_MANIFEST_DIR/page");
static BOOK: Dir<'_> = include_dir!("$CARGO_MANIFEST_DIR/../../../docs/book");
const MISSING: &str = "the console has no such file: its page is /, and the book is /book/";
const HTML: &str = "text/html; charset=utf-8";
const BOOK_HEAD: &str = r#"<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>The book of Quorate</title>
<link rel="icon" href="/icon.svg">
<link rel="stylesheet" href="/page.css">
<body class="book">
<nav><a href="/">The live page</a> | <a href="/book/SUMMARY.md">All patterns</a></nav>
"#;
