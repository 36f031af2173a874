//! Applies the rules of a comparison to a value in the named encoding, so that a sender finds what the receiver would refuse.
//!
//! Types are traced in their compact representation, and values have the readable one. A part that looks different from what
//! its rule expects therefore passes, and the receiver's decoder has the last word.

use super::comparison::{Comparison, Obstacle, Rule, RuleIndex};
use crate::codec::named::scan::{take_container, take_named};
use crate::codec::named::{self, NIL};

/// How many rules are followed within each other. A value with names has at most 128 levels, and options and newtypes add more.
const DEPTH_MAX: usize = 512;

impl Comparison {
    pub(super) fn check_value(
        &self,
        rule: RuleIndex,
        value: &[u8],
        depth: usize,
    ) -> Result<(), &Obstacle> {
        let refuse = |obstacle: usize| self.obstacles.get(obstacle).map_or(Ok(()), Err);
        let check = |rule: RuleIndex, part: &[u8]| self.check_value(rule, part, depth + 1);
        if depth > DEPTH_MAX {
            return Ok(());
        }

        match self.rules.get(rule) {
            None | Some(Rule::Any) => Ok(()),
            Some(Rule::Never { obstacle }) => refuse(*obstacle),
            Some(Rule::Range { min, max, obstacle }) => match integer(value) {
                Some(number) if number < *min || number > *max => refuse(*obstacle),
                Some(_) | None => Ok(()),
            },
            Some(Rule::Option { none, some }) => {
                check(if value == NIL { *none } else { *some }, value)
            }
            Some(Rule::Elements(rules)) => parts(value)
                .zip(rules.iter().cycle())
                .try_for_each(|(part, rule)| check(*rule, part)),
            Some(Rule::Members(rules)) => {
                let check_member = |name: &[u8], content: &[u8]| {
                    let rule = named::decode::<String>(name).ok().and_then(|name| rules.get(&name));
                    rule.map_or(Ok(()), |rule| check(*rule, content))
                };
                // A unit variant is written as its name alone.
                check_member(value, NIL)?;
                let mut parts = parts(value);
                while let (Some(name), Some(content)) = (parts.next(), parts.next()) {
                    check_member(name, content)?;
                }
                Ok(())
            }
        }
    }
}

fn integer(value: &[u8]) -> Option<i128> {
    let unsigned = named::decode::<u64>(value).map(i128::from);
    unsigned.or_else(|_| named::decode::<i64>(value).map(i128::from)).ok()
}

/// The elements of an array, or the keys and values of a map.
fn parts(mut value: &[u8]) -> impl Iterator<Item = &[u8]> {
    if take_container(&mut value).is_none() {
        value = &[];
    }
    std::iter::from_fn(move || take_named(&mut value))
}
