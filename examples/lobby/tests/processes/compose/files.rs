//! Reads the settings in the Compose file and the Dockerfile. It knows only the forms in which those files write them.

use std::time::Duration;

const COMPOSE: &str = include_str!("../../../compose.yaml");
const DOCKERFILE: &str = include_str!("../../../Dockerfile");

pub fn replicas() -> usize {
    compose("deploy: {replicas:").trim_end_matches('}').parse().unwrap()
}

/// The service's name, under which Docker's DNS server lists the replicas.
pub fn service() -> &'static str {
    lines_after("services:").next().unwrap().trim().trim_end_matches(':')
}

pub fn variables() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = lines_after("    environment:").map_while(|line| line.strip_prefix("      "));
    let pairs = lines.map(|line| line.split_once(": ").unwrap());
    pairs.map(|(name, value)| (name, value.trim_matches('"')))
}

pub fn variable(name: &str) -> &'static str {
    variables().find_map(|(key, value)| (key == name).then_some(value)).unwrap()
}

pub fn grace_period() -> Duration {
    let time = compose("stop_grace_period:");
    assert_eq!(time, variable("STARLINGS_GRACE_PERIOD"));
    Duration::from_secs(time.trim_end_matches('s').parse().unwrap())
}

pub fn is_read_only() -> bool {
    compose("read_only:") == "true"
}

/// The program of the health check, and its arguments.
pub fn health_check() -> Vec<String> {
    let mut words: Vec<String> = serde_json::from_str(compose("test:")).unwrap();
    assert_eq!(words.remove(0), "CMD");

    let packages = dockerfile("RUN apt-get update && apt-get install");
    assert!(packages.split(' ').any(|word| word == words[0]), "the image lacks {}", words[0]);
    words
}

#[test]
fn the_image_has_root_certificates_and_reuses_no_build_of_another_checkout() {
    assert!(dockerfile("RUN apt-get update && apt-get install").contains(" ca-certificates "));
    let mut caches = DOCKERFILE.split_whitespace().filter(|word| word.contains("type=cache"));
    assert!(caches.all(|cache| cache.contains("target=/usr/local/cargo/registry")));
}

/// The commands of the opening comment that come before Docker's.
pub fn preparation() -> String {
    let commands = COMPOSE.lines().filter_map(|line| line.strip_prefix("#   "));
    Vec::from_iter(commands.take_while(|command| !command.starts_with("docker"))).join("\n")
}

/// The name of the service's secret.
pub fn secret() -> &'static str {
    compose("secrets: [").trim_end_matches(']')
}

/// The secret's file on the host, relative to the Compose file.
pub fn secret_file() -> &'static str {
    let definition = lines_after(&format!("  {}:", secret())).next().unwrap();
    definition.trim().strip_prefix("file: ").unwrap()
}

/// The image's program, and its arguments.
pub fn command() -> Vec<String> {
    let words = |key| serde_json::from_str::<Vec<String>>(dockerfile(key)).unwrap();
    let words = [words("ENTRYPOINT"), words("CMD")].concat();
    assert!(dockerfile("COPY --from=build").ends_with(&words[0]), "the image lacks {}", words[0]);
    words
}

/// A prefix that runs a command as the image's user.
pub fn as_user() -> [&'static str; 6] {
    let (user, group) = dockerfile("USER").split_once(':').unwrap();
    assert_ne!(user.parse::<u32>().unwrap(), 0);
    ["setpriv", "--reuid", user, "--regid", group, "--clear-groups"]
}

fn lines_after(head: &str) -> impl Iterator<Item = &'static str> + use<> {
    COMPOSE.lines().skip(COMPOSE.lines().position(|line| line == head).unwrap() + 1)
}

fn compose(start: &str) -> &'static str {
    rest_of_line(COMPOSE, start)
}

fn dockerfile(start: &str) -> &'static str {
    rest_of_line(DOCKERFILE, start)
}

fn rest_of_line(file: &'static str, start: &str) -> &'static str {
    let rest = file.lines().find_map(|line| line.trim().strip_prefix(start));
    rest.unwrap_or_else(|| panic!("no line begins with {start:?}")).trim()
}
