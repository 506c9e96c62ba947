//! What one node was told and what it asked for, step by step. Frames and causes show what did happen; why a node waited, or did not
//! dial, shows only here.
use std::{collections::HashMap, fmt::Debug};

use bocage_protocol::io::{Input, Output};
use serde::Serialize;

use super::{World, inspect::head};
use crate::{host::Daemon, measure::ms, tape::Step};

/// So many steps are written down, the first ones.
const STEPS_MAX: usize = 2_000;

/// So much is shown of an input or an output.
const HEAD_CHARS: usize = 400;

/// A step of a node. Other nodes are named by their numbers, as in `#3`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Entry {
    /// When, from the first node's start.
    pub at_s: f64,
    /// How its input begins, or for which deadline it was woken.
    pub input: String,
    /// How each of its outputs begins.
    pub outputs: Vec<String>,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Diary {
    node: u32,
    since: u64,
    entries: Vec<Entry>,
    left_out: u64,
}

impl Diary {
    /// Of a node, from so many nanoseconds after the first node's start.
    pub(super) const fn of((node, since): (u32, u64)) -> Self {
        Self { node, since, entries: Vec::new(), left_out: 0 }
    }

    const fn is_about(&self, node: u32, at: u64) -> bool {
        self.node == node && at >= self.since
    }

    fn begin(&mut self, at: u64, input: &dyn Debug) {
        if self.entries.len() == STEPS_MAX {
            self.left_out += 1;
        } else {
            self.entries.push(Entry { at_s: ms(at) / 1_000.0, input: head(input, HEAD_CHARS), outputs: Vec::new() });
        }
    }
}

impl<D: Daemon> World<D> {
    /// A node opens, or with a step takes that.
    pub(super) fn note_step(&mut self, node: u32, step: Option<&Step<Input>>) {
        let Some(diary) = self.diary.as_mut().filter(|diary| diary.is_about(node, self.at)) else { return };
        match step {
            None => diary.begin(self.at, &format_args!("it opens")),
            Some(Step::Input(input)) => diary.begin(self.at, input),
            Some(Step::Timeout) => {
                let deadline = self.hosts[node as usize].daemon.as_ref().and_then(|daemon| daemon.poll_timeout());
                let reason = deadline.map_or("none", |deadline| deadline.reason);
                diary.begin(self.at, &format_args!("a deadline: {reason}"));
            }
        }
    }

    /// What came of its last step.
    pub(super) fn note_outputs(&mut self, node: u32, outputs: &[Output]) {
        let diary = self.diary.as_mut().filter(|diary| diary.is_about(node, self.at) && diary.left_out == 0);
        if let Some(entry) = diary.and_then(|diary| diary.entries.last_mut()) {
            entry.outputs.extend(outputs.iter().map(|output| head(output, HEAD_CHARS)));
        }
    }

    /// The steps that were written down, and how many came after them.
    pub(crate) fn diary(&mut self) -> (Vec<Entry>, u64) {
        let Some(Diary { mut entries, left_out, .. }) = self.diary.take() else { return (Vec::new(), 0) };
        let numbers = self.numbers.iter().map(|(id, number)| (format!("{id:?}"), format!("#{number}"))).collect();
        for entry in &mut entries {
            for text in entry.outputs.iter_mut().chain([&mut entry.input]) {
                *text = renamed(text, &numbers);
            }
        }
        (entries, left_out)
    }
}

/// With each whole word that has another name called by that.
fn renamed(text: &str, names: &HashMap<String, String>) -> String {
    let is_between = |letter: char| !letter.is_ascii_alphanumeric();
    let pieces = text.split_inclusive(is_between).flat_map(|piece| {
        let (word, after) = piece.split_at(piece.trim_end_matches(is_between).len());
        [names.get(word).map_or(word, String::as_str), after]
    });
    pieces.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_words_are_renamed() {
        let names = [("abc".to_owned(), "#1".to_owned())].into();
        assert_eq!(renamed("To { to: abc, of: [abcd, → abc] } abc", &names), "To { to: #1, of: [abcd, → #1] } #1");
    }

    #[test]
    fn a_full_diary_counts_what_it_leaves_out() {
        let mut diary = Diary::of((0, 0));
        (0..STEPS_MAX + 2).for_each(|number| diary.begin(0, &number));
        assert_eq!((diary.entries.len(), diary.left_out, &*diary.entries[0].input), (STEPS_MAX, 2, "0"));
    }
}
