//! Splits a list of strategies, as people type it into one variable.

use super::hosts::is_path;

const SCHEMES: [&str; 6] = ["hosts", "dns", "multicast", "machine", "kubernetes", "rancher"];

const QUOTES: [char; 2] = ['"', '\''];

/// Splits a text into the URLs of its strategies, which are separated by commas or white space.
///
/// A strategy may contain both, as in a list of hosts or the path of a file. So a URL ends only before a known scheme, or at
/// white space if it does not begin with `hosts:`.
#[must_use]
pub fn split_urls(text: &str) -> Vec<String> {
    let mut urls: Vec<String> = Vec::new();
    let mut follows_space = true;
    for piece in text.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator).trim_matches(QUOTES);
        match urls.last_mut() {
            Some(url) if word.is_empty() || continues(url, word, follows_space) => {
                url.push_str(piece);
            }
            _ => urls.push(piece.to_owned()),
        }
        follows_space = piece.ends_with(char::is_whitespace) || (word.is_empty() && follows_space);
    }
    urls.iter().map(|url| normalize(url)).filter(|url| !url.is_empty()).collect()
}

fn is_separator(letter: char) -> bool {
    letter == ',' || letter.is_whitespace()
}

/// Returns the scheme in lower case and the rest, if the scheme is known.
fn split_scheme(url: &str) -> Option<(&'static str, &str)> {
    let (scheme, rest) = url.trim_start_matches(QUOTES).split_once(':')?;
    Some((SCHEMES.into_iter().find(|known| known.eq_ignore_ascii_case(scheme))?, rest))
}

/// Whether a word belongs to the URL before it.
fn continues(url: &str, word: &str, follows_space: bool) -> bool {
    let is_in_hosts = matches!(split_scheme(url), Some(("hosts", _)));
    match split_scheme(word) {
        // A host may have the name of a scheme, as in `hosts:a:4040,machine:4040`.
        Some((_, rest)) => is_in_hosts && !follows_space && rest.parse::<u16>().is_ok(),
        None => is_in_hosts || !follows_space,
    }
}

fn normalize(url: &str) -> String {
    let url = url.trim_matches(|letter| is_separator(letter) || QUOTES.contains(&letter));
    match split_scheme(url) {
        Some(("hosts", rest)) if is_path(rest.trim()) => format!("hosts:{}", rest.trim()),
        Some(("hosts", rest)) => {
            let hosts = rest.split(is_separator).map(|host| host.trim_matches(QUOTES));
            format!("hosts:{}", Vec::from_iter(hosts.filter(|host| !host.is_empty())).join(","))
        }
        Some((scheme, rest)) => format!("{scheme}:{rest}"),
        None => url.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::split_urls;

    #[test]
    fn strategies_are_separated_by_commas_or_spaces_which_may_also_be_inside_them() {
        for (text, urls) in [
            ("hosts:a:1,dns:b:2", &["hosts:a:1", "dns:b:2"][..]),
            (" 'HOSTS: a:1, b:2' ,\r\n\"Machine:\",", &["hosts:a:1,b:2", "machine:"]),
            ("hosts:/srv/my shop/hosts, dns:b:2", &["hosts:/srv/my shop/hosts", "dns:b:2"]),
            ("hosts:a:1,machine:2", &["hosts:a:1,machine:2"]),
            (
                "kubernetes:shop?selector=a=1,b=2,machine:",
                &["kubernetes:shop?selector=a=1,b=2", "machine:"],
            ),
            ("machine: consul:shop", &["machine:", "consul:shop"]),
            (" , ", &[]),
        ] {
            assert_eq!(split_urls(text), urls, "{text:?}");
        }
    }
}
