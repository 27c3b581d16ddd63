//! Keeps the secrets of URLs out of error messages.
//!
//! A URL in the wrong place is quoted as a path, an address or an unknown argument, by code that
//! cannot know better. So each error is searched for the secret parts of the arguments.

/// Returns `message` without the queries and the passwords in the arguments of this process.
pub(crate) fn hide(message: &str) -> String {
    let mut message = message.to_owned();
    for argument in std::env::args_os() {
        let argument = argument.to_string_lossy();
        for secret in secrets_of(&argument) {
            message = message.replace(secret, "***");
        }
    }
    message
}

/// Returns the part of `text` after its `?`, if that has options. People also write `&` there.
pub(crate) fn query_of(text: &str) -> Option<&str> {
    let (_, query) = text.split_once(['?', '&'])?;
    query.contains('=').then_some(query)
}

fn secrets_of(argument: &str) -> Vec<&str> {
    let mut secrets = Vec::new();
    // Clap divides lists at their commas, and quotes one item.
    for text in [argument].into_iter().chain(argument.split(',')) {
        secrets.extend(query_of(text));

        if let Some((start, _host)) = text.rsplit_once('@') {
            let user = start.split_once("://").map_or(start, |(_, user)| user);
            if user.contains(':') {
                secrets.push(user);
            }
        }
    }
    secrets
}
