//! Tests of values that serde serializes differently from how it deserializes them. They are sent with their names or
//! refused, and never arrive as a different value.

use serde::{Deserialize, Serialize};
use starlings_runtime::internal::transport::encode_cast;
use starlings_runtime::{CallError, CastError, Pid, RunError, SpawnError, actor, remote};

use crate::bridge::Bridge;
use crate::fixture::{empty_parts, eventually};

/// The skipped variant makes the others serialize with different indices than they deserialize with.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum Shifted {
    #[serde(skip)]
    Local,
    Add(i64),
    Remove(i64),
}

/// Like `Shifted`, except that the first variant survives the round trip.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum Half {
    Add(i64),
    #[serde(skip)]
    #[expect(dead_code, reason = "it shifts what follows")]
    Local,
    Remove(i64),
}

/// A string type that rejects generated sample values.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
struct Code(String);

impl TryFrom<String> for Code {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        // The conversion also normalizes the text.
        let text = text.trim().to_uppercase();
        if text.starts_with("CODE") { Ok(Self(text)) } else { Err(text) }
    }
}

impl From<Code> for String {
    fn from(code: Code) -> Self {
        code.0
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum Coded {
    Add(Code, i64),
    #[serde(skip)]
    #[expect(dead_code, reason = "it shifts what follows")]
    Local,
    Remove(Code, i64),
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
struct Sparse {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    note: Option<u8>,
    number: u8,
    rest: Vec<u8>,
}

/// A typical type of a program that serves HTTP requests.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Account {
    #[serde(skip_deserializing)]
    id: String,
    name: String,
    #[serde(skip_serializing)]
    secret: String,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Number(u64),
    Text(String),
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Tagged {
    Add { n: i64 },
}

/// Only some of its values survive the round trip.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Job {
    code: Code,
    extra: Option<serde_json::Value>,
}

#[derive(Debug)]
struct Keeper(Vec<String>);

#[actor(name = "test.keeper", crate = starlings_runtime)]
impl Keeper {
    fn init(first: Option<Shifted>) -> Self {
        Self(first.iter().map(|first| format!("{first:?}")).collect())
    }

    #[cast]
    fn shifted(&mut self, value: Shifted) {
        self.0.push(format!("{value:?}"));
    }

    #[cast]
    fn half(&mut self, value: Half) {
        self.0.push(format!("{value:?}"));
    }

    #[cast]
    fn coded(&mut self, value: Coded) {
        self.0.push(format!("{value:?}"));
    }

    #[cast]
    fn sparse(&mut self, value: Sparse) {
        self.0.push(format!("{value:?}"));
    }

    #[cast]
    fn account(&mut self, value: Account) {
        self.0.push(format!("{value:?}"));
    }

    #[cast]
    fn untagged(&mut self, value: Untagged) {
        self.0.push(format!("{value:?}"));
    }

    #[cast]
    fn tagged(&mut self, value: Tagged) {
        self.0.push(format!("{value:?}"));
    }

    #[cast]
    fn json(&mut self, value: serde_json::Value) {
        self.0.push(format!("{value:?}"));
    }

    #[cast]
    fn job(&mut self, value: Job) {
        self.0.push(format!("{value:?}"));
    }

    #[cast]
    fn evolved(&mut self, number: u8, value: Option<Shifted>) {
        self.0.push(format!("{number} {value:?}"));
    }

    #[call]
    fn ask(&mut self, value: Shifted) -> usize {
        self.0.push(format!("{value:?}"));
        self.0.len()
    }

    #[call]
    fn answer(&self) -> Sparse {
        Sparse::default()
    }

    #[call]
    fn seen(&self) -> Vec<String> {
        self.0.clone()
    }
}

#[remote(name = "test.unfit", crate = starlings_runtime)]
fn unfit(value: Untagged) -> Shifted {
    let Untagged::Number(n) = value else { return Shifted::Local };
    Shifted::Add(i64::try_from(n).unwrap())
}

fn node(name: &str) -> starlings_runtime::Node {
    let mut parts = empty_parts(name, 1);
    parts.add_spawnable::<Keeper>().unwrap();
    parts.add_function::<unfit>().unwrap();
    parts.start()
}

/// Checks that the result is a `BadMessage` that contains these words.
#[track_caller]
fn refused(sent: Result<(), CastError>, words: &[&str]) {
    let Err(CastError::BadMessage(why)) = sent else { panic!("{sent:?}") };
    says(&why, words);
}

#[track_caller]
fn says(why: &str, words: &[&str]) {
    for word in words {
        assert!(why.contains(word), "{word:?} is not in {why:?}");
    }
}

async fn saw(keeper: &Pid<Keeper>, expected: &[&str]) {
    let seen = async || keeper.seen().await.unwrap() == expected;
    eventually("it arrives, and nothing else", seen).await;
}

// promise: message.serde: A value that postcard cannot carry arrives unchanged, with its names, or is rejected at the
// sender, with an error that names the type and the serde attribute.
#[tokio::test(start_paused = true)]
async fn a_cast_arrives_as_what_it_is_or_is_refused() {
    let (a, b) = (node("a@h"), node("b@h"));
    let _bridge = Bridge::between(&a, &b);
    let keeper = a.on(b.name()).spawn::<Keeper>(None).await.unwrap();
    let code = |text: &str| Code(text.to_owned());

    refused(keeper.shifted(Shifted::Local), &["Shifted::Local"]);
    let account = Account { id: "7".into(), name: "Jo".into(), secret: String::new() };
    refused(keeper.account(account), &["Account", "skip_serializing", "missing field `secret`"]);
    assert_eq!(keeper.seen().await, Ok(vec![]));

    let mut expected = Vec::new();
    macro_rules! send {
        ($method:ident, $value:expr) => {
            expected.push(format!("{:?}", $value));
            keeper.$method($value).unwrap();
        };
    }
    let job = |extra| Job { code: code("CODE1"), extra };
    // Values that postcard can carry alternate with others of the same type.
    for _ in 0..2 {
        send!(shifted, Shifted::Remove(5));
        send!(half, Half::Add(5));
        send!(half, Half::Remove(5));
        send!(coded, Coded::Add(code("CODE1"), 5));
        send!(coded, Coded::Remove(code("CODE1"), 5));
        send!(sparse, Sparse { note: Some(1), number: 2, rest: vec![3] });
        send!(sparse, Sparse::default());
        send!(untagged, Untagged::Number(7));
        send!(tagged, Tagged::Add { n: 7 });
        send!(json, serde_json::Value::Null);
        send!(job, job(None));
        send!(job, job(Some(7.into())));
    }
    keeper.coded(Coded::Add(code(" code1"), 5)).unwrap();
    keeper.evolved(1, Some(Shifted::Add(5))).unwrap();
    expected.extend(["Add(Code(\"CODE1\"), 5)".into(), "1 Some(Add(5))".into()]);
    saw(&keeper, &expected.iter().map(String::as_str).collect::<Vec<_>>()).await;
}

#[tokio::test(start_paused = true)]
async fn so_do_calls_replies_spawns_functions_and_encoded_casts() {
    let (a, b) = (node("a@h"), node("b@h"));
    let _bridge = Bridge::between(&a, &b);
    let place = a.on(b.name());
    let keeper = place.spawn::<Keeper>(Some(Shifted::Add(5))).await.unwrap();
    assert_eq!(keeper.answer().await, Ok(Sparse::default()));
    assert_eq!(place.run(unfit, Untagged::Number(7)).await, Ok(Shifted::Add(7)));

    let asked = keeper.ask(Shifted::Local).await;
    let Err(CallError::BadMessage(why)) = asked else { panic!("{asked:?}") };
    says(&why, &["Shifted::Local"]);
    let spawned = place.spawn::<Keeper>(Some(Shifted::Local)).await;
    let Err(SpawnError::BadArguments(why)) = spawned else { panic!("{spawned:?}") };
    says(&why, &["Shifted::Local"]);
    let run = place.run(unfit, Untagged::Text(String::new())).await;
    let Err(RunError::BadOutput(why)) = run else { panic!("{run:?}") };
    says(&why, &["Shifted::Local"]);
    let encoded = encode_cast::<Keeper>(&KeeperMessage::Shifted { value: Shifted::Local });
    refused(encoded.map(drop), &["Shifted::Local"]);
}
