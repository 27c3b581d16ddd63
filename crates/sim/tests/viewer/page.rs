//! Checks the page in a real browser.

use quorate_sim::Recording;

use quorate_sim::recording::{Event, Kind};

use super::any::NASTY;
use super::browser::Browser;
use super::markup::{self, Element, with_classes};
use super::{check_parts, story};

/// Returns for each event whether it is shown.
fn shown(dom: &str) -> Vec<bool> {
    let elements = markup::read(dom).expect("the markup is valid");
    with_classes(&elements, "e").iter().map(|it| !it.has_class("off")).collect()
}

#[test]
fn a_browser_shows_everything_and_complains_about_nothing() {
    let recording = story::stale_read();
    let Some(browser) = Browser::new(&recording.to_html()) else { return };
    let page = browser.open("");
    assert_eq!(page.console, Vec::<String>::new());
    let elements = markup::read(&page.dom).unwrap();
    check_parts(&recording, &elements, 1);
    assert!(elements[0].has_class("js"), "the script did not run");
    assert!(shown(&page.dom).iter().all(|is_shown| *is_shown));
}

/// A filter, and the events that it must show.
type Case = (&'static str, fn(&Event) -> bool);

#[test]
fn a_filter_leaves_what_matches_and_nothing_else() {
    let recording = story::stale_read();
    let cases: [Case; 7] = [
        ("#filter=class:Append", |it| it.kind.message().is_some_and(|it| it.1 == "Append")),
        ("#filter=kind:lost,crash%20-node:n3", |it| {
            ["lost", "crash"].contains(&it.kind.name()) && it.node != Some(3)
        }),
        ("#filter=node:N2&from=5ms&to=10150us", |it| {
            it.node == Some(2) && (5_000_000..10_150_000).contains(&it.at)
        }),
        ("#from=31320000", |it| 31_320_000 <= it.at),
        ("#filter=%22entry%202%22+class:yes,append&axis=time", |it| {
            let class = it.kind.message().map(|it| it.1);
            let text = it.kind.text();
            text.contains("entry 2") && class.is_some_and(|it| ["Yes", "Append"].contains(&it))
        }),
        ("#filter=%3Cimg%20src=x%20onerror=alert(1)%3E", |_| false),
        ("#filter=node:c2,world", |it| {
            it.kind.operation().is_some_and(|it| it.0 == 2)
                || matches!(it.kind, Kind::Fault { .. } | Kind::Violation { .. })
        }),
    ];
    let expect = |dom: &str, (fragment, is_shown): Case| {
        let expected: Vec<_> = recording.events.iter().map(is_shown).collect();
        assert_eq!(shown(dom), expected, "{fragment}");
        check_lanes_and_messages(dom, fragment);
    };
    let fragments = serde_json::json!(cases.map(|(fragment, _)| fragment));
    let script = TRY_FRAGMENTS.replace("FRAGMENTS", &fragments.to_string());
    let Some(browser) = Browser::new(&with_script(&recording.to_html(), &script)) else { return };
    // The page opens with the first fragment. The others are set while it is open.
    let page = browser.open_and_draw(cases[0].0);
    assert_eq!(page.console, Vec::<String>::new());
    let elements = markup::read(&page.dom).expect("the markup is valid");
    let pages: Vec<_> = elements.iter().filter(|it| it.name == "textarea").collect();
    assert_eq!(pages.len(), cases.len());
    for (page, case) in pages.into_iter().zip(cases) {
        expect(&page.text, case);
    }
}

/// Adds a script to a page, which otherwise allows only its own script.
fn with_script(html: &str, script: &str) -> String {
    let (head, policy) = html.split_once("<meta http-equiv").expect("a policy");
    let (_, body) = policy.split_once('>').expect("an end of the policy");
    format!("{head}{}", body.replace("</body>", &format!("<script>{script}</script></body>")))
}

/// Sets one fragment after the other. Appends the resulting state of the page as text each time.
const TRY_FRAGMENTS: &str = "(async () => {
  const pages = [];
  for (const fragment of FRAGMENTS) {
    if (pages.length) {
      const changed = new Promise((next) => addEventListener('hashchange', next, { once: true }));
      location.hash = fragment;
      await changed;
    }
    pages.push(document.documentElement.outerHTML);
  }
  for (const page of pages) {
    const text = document.createElement('textarea');
    text.textContent = page;
    document.body.append(text);
  }
})()";

/// Checks that lanes without a shown event are dimmed, and messages without a shown end are hidden.
fn check_lanes_and_messages(dom: &str, fragment: &str) {
    let elements = markup::read(dom).expect("the markup is valid");
    let events = with_classes(&elements, "e");
    let is_shown = |it: &&&Element| !it.has_class("off");
    let busy: Vec<_> = events.iter().filter(is_shown).map(|it| it.attribute("data-n")).collect();
    for lane in with_classes(&elements, "lane") {
        let is_busy = busy.contains(&lane.attribute("data-n"));
        assert_eq!(lane.has_class("dim"), !is_busy, "{fragment}: {lane:?}");
    }
    for message in elements.iter().filter(|it| it.has_class("m") && it.has_class("arrow")) {
        let Some(id) = message.attributes.get("data-m") else { continue };
        let ends: Vec<_> = events.iter().filter(|it| it.attribute("data-m") == id).collect();
        let end = |half: &str| ends.iter().find(|it| it.attribute("data-a") == half);
        let a = message.attribute("data-a");
        let b = message.attribute("data-b");
        let shown = [a, b].iter().filter_map(|half| end(half)).filter(|it| is_shown(it)).count();
        assert_eq!(message.has_class("off"), shown == 0, "{fragment}: {message:?}");
        assert_eq!(message.has_class("part"), shown == 1, "{fragment}: {message:?}");
    }
}

#[test]
fn a_hostile_text_stays_a_text() {
    let mut recording = Recording::new(NASTY[0], 1, serde_json::json!({ NASTY[1]: NASTY[0] }));
    for (id, text) in (1..).zip(NASTY) {
        recording = recording.node(id, text);
    }
    for (at, text) in (1..).zip(NASTY.map(str::to_owned)) {
        let class = text.clone();
        let role = text.clone();
        let family = text.clone();
        let law = text.clone();
        let id = at;
        let to = 1 + at % 3;
        for kind in [
            Kind::Badge { role, number: at },
            Kind::Send { id, to, class, text: text.clone() },
            Kind::Invoke { process: at, op: 1, text: text.clone() },
            Kind::Fault { id, family, nodes: vec![at], from: at, until: None, text: text.clone() },
            Kind::Violation { law, text },
        ] {
            recording.push(Event::new(at, at, kind));
        }
    }
    let Some(browser) = Browser::new(&recording.to_html()) else { return };
    let page = browser.open("#filter=%22%3E%3Cscript%3Edocument.title=1%3C/script%3E");
    assert_eq!(page.console, Vec::<String>::new());
    let elements = markup::read(&page.dom).unwrap();
    let of = |name: &str| elements.iter().filter(|it| it.name == name).count();
    assert_eq!((of("script"), of("img"), of("b"), of("body")), (1, 0, 0, 1));
    let title = elements.iter().find(|it| it.name == "title").unwrap();
    assert_eq!(title.text, NASTY[0]);
    assert_eq!(with_classes(&elements, "e").len(), recording.events.len());
    assert!(elements.iter().all(|it| it.attributes.keys().all(|it| !it.starts_with("on"))));
}

#[test]
fn a_long_page_draws_the_rows_near_the_view_and_finds_the_others() {
    let html = super::long(1_500, Some(750)).to_html();
    let Some(browser) = Browser::new(&with_script(&html, LOOK_AROUND)) else { return };
    let page = browser.open_and_draw("");
    assert_eq!(page.console, Vec::<String>::new());
    let elements = markup::read(&page.dom).expect("the markup is valid");
    let body = elements.iter().find(|it| it.name == "body").expect("a body");
    let number = |name: &str| body.attribute(name).parse::<usize>().expect("the script ran");
    let events = number("data-events");
    let messages = number("data-messages");
    assert!((30..800).contains(&events), "{events} events are drawn");
    assert!((15..800).contains(&messages), "{messages} messages are drawn");
    assert_eq!(body.attribute("data-violation"), "true", "the page opens at the violation");
    assert_eq!(body.attribute("data-found"), "true", "a row out of view is not found");
    assert_eq!(number("data-all"), 1_500);
    let filtered = number("data-filtered");
    assert!((490..520).contains(&filtered), "{filtered} events of n2");
}

/// Counts the rows that the browser draws, and searches and filters like a reader.
const LOOK_AROUND: &str = "setTimeout(() => {
  const drawn = (query) => [...document.querySelectorAll(query)]
    .filter((it) => it.checkVisibility({ contentVisibilityAuto: true }));
  const data = document.body.dataset;
  data.events = drawn('g.e').length;
  data.messages = drawn('main g.m').length;
  const { top } = document.querySelector('#violation').getBoundingClientRect();
  data.violation = 0 < top && top < innerHeight;
  data.found = find('term 1376');
  data.all = document.querySelectorAll('g.e').length;
  addEventListener('hashchange', () => {
    data.filtered = document.querySelectorAll('g.e:not(.off)').length;
  });
  location.hash = 'filter=node:n2';
}, 200)";

#[test]
fn a_screenshot_is_not_blank() {
    let Some(browser) = Browser::new(&story::stale_read().to_html()) else { return };
    // With a fragment, the page stays at its top, where screenshots begin.
    let light = browser.screenshot("#to=1s", false);
    let dark = browser.screenshot("#to=1s", true);
    for picture in [&light, &dark] {
        assert!(picture.starts_with(b"\x89PNG\r\n"));
        assert!(4 * BLANK_BYTES < picture.len(), "{} bytes", picture.len());
    }
    assert_ne!(light, dark);
}

/// The length of a screenshot of an empty page.
const BLANK_BYTES: usize = 6_100;
