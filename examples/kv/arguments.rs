//! Parses nodes, addresses and lists of them, as people type them.

use quorate::NodeId;

/// The items of one argument. Commas, semicolons and white space separate them.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct List<T>(Vec<T>);

/// Returns the items of all occurrences of an argument.
pub(super) fn items<T: Clone>(lists: &[List<T>]) -> Vec<T> {
    lists.iter().flat_map(|list| list.0.clone()).collect()
}

/// Parses `1=host:7101, n2=host:7102`.
pub(super) fn peers(text: &str) -> Result<List<(NodeId, String)>, String> {
    let joined: Vec<&str> = text.split('=').map(str::trim).collect();
    list(&joined.join("="), peer)
}

pub(super) fn endpoints(text: &str) -> Result<List<String>, String> {
    let endpoints = list(text, endpoint)?;
    if endpoints.0.is_empty() { Err(EXPECTED_ADDRESS.into()) } else { Ok(endpoints) }
}

/// Parses `1`, or `n1` as all messages write it.
pub(super) fn node(text: &str) -> Result<NodeId, String> {
    let text = text.trim();
    let number = text.strip_prefix(['n', 'N']).unwrap_or(text).parse();
    number.map(NodeId).map_err(|_| format!("`{text}` is not a node such as 1 or n1"))
}

/// Checks the form of an address to connect to. Its host is looked up later.
pub(super) fn endpoint(text: &str) -> Result<String, String> {
    let text = text.trim();
    match port(text)? {
        0 => Err(format!("`{text}` has the port 0: {EXPECTED_ADDRESS}")),
        _ => Ok(text.to_owned()),
    }
}

/// Checks the form of an address to listen at. The port may be 0.
pub(super) fn listen_address(text: &str) -> Result<String, String> {
    let text = text.trim();
    port(text).map(|_| text.to_owned())
}

fn list<T>(text: &str, item: fn(&str) -> Result<T, String>) -> Result<List<T>, String> {
    let words = text.split(|it: char| it == ',' || it == ';' || it.is_whitespace());
    words.filter(|word| !word.is_empty()).map(item).collect::<Result<_, _>>().map(List)
}

fn peer(text: &str) -> Result<(NodeId, String), String> {
    let Some((id, address)) = text.split_once('=') else {
        return Err(format!("`{text}` is not a peer such as 1=127.0.0.1:7101"));
    };
    Ok((node(id)?, listen_address(address)?))
}

fn port(text: &str) -> Result<u16, String> {
    if let Some((scheme, _)) = text.split_once("://") {
        return Err(format!("remove `{scheme}://`: {EXPECTED_ADDRESS}"));
    }
    let parts = text.rsplit_once(':').filter(|(host, _)| !host.is_empty());
    let port = parts.and_then(|(_, port)| port.parse().ok());
    port.ok_or_else(|| format!("`{text}` lacks a host or a port: {EXPECTED_ADDRESS}"))
}

const EXPECTED_ADDRESS: &str = "expected an address such as 127.0.0.1:7201";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_read_as_people_type_them() {
        let clean = peers("1=a:1,2=[::1]:1");
        assert_eq!(clean, Ok(List(vec![(NodeId(1), "a:1".into()), (NodeId(2), "[::1]:1".into())])));
        for typed in [
            "1=a:1, 2=[::1]:1,",
            "n1=a:1,N2=[::1]:1",
            " 1 = a:1 ,, 2 =[::1]:1 ",
            "1=a:1 2=[::1]:1",
            "1=a:1;2=[::1]:1",
            "1=a:1\r\n\t2=[::1]:1\n",
        ] {
            assert_eq!(peers(typed), clean, "{typed}");
        }
        assert_eq!(endpoints("a:1, b:2,"), Ok(List(vec!["a:1".into(), "b:2".into()])));
    }

    #[test]
    fn errors_name_the_item_and_the_cause() {
        for (typed, cause) in [
            ("1=a:1, b:1", "`b:1` is not a peer"),
            ("one=a:1", "`one` is not a node"),
            ("1=a", "`a` lacks a host or a port"),
            ("1=http://a:1", "remove `http://`"),
        ] {
            assert!(peers(typed).is_err_and(|error| error.contains(cause)), "{typed}");
        }
        assert!(endpoints(" , ").is_err());
    }
}
