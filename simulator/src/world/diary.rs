//! What one node was told and what it asked for, step by step. Frames and causes show what did happen; why a node waited, or did not
//! dial, shows only here.
use std::{collections::HashMap, fmt::Debug};

use bocage_protocol::io::{Input, Output};
use serde::Serialize;

use super::{World, inspect::head};
use crate::{measure::ms, tape::Step};

/// So many steps are written down, the first ones.
const STEPS_MAX: usize = 2_000;

/// So much is shown of an input or an output.
const HEAD_CHARS: usize = 400;

/// So much is searched of it, and shown where it mentions what is sought.
const SOUGHT_CHARS: usize = 16_000;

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

/// Which steps are written down.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Excerpt {
    /// Of this node.
    pub node: u32,
    /// From so many nanoseconds after the first node's start.
    pub since_ns: u64,
    /// Only those whose input mentions this, and of the others the outputs that do.
    pub about: Option<String>,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Diary {
    excerpt: Excerpt,
    /// The step that goes on, and whether its input is among what is asked for.
    open: Option<(Entry, bool)>,
    entries: Vec<Entry>,
    left_out: u64,
    /// What nodes are called here, by how their ids are shown.
    numbers: HashMap<String, String>,
}

impl Diary {
    pub(super) fn of(excerpt: Excerpt) -> Self {
        Self { excerpt, open: None, entries: Vec::new(), left_out: 0, numbers: HashMap::new() }
    }

    const fn is_about(&self, node: u32, at: u64) -> bool {
        self.excerpt.node == node && at >= self.excerpt.since_ns
    }

    /// As it is shown, and whether it is among what is asked for.
    fn words(&self, of: &dyn Debug) -> (String, bool) {
        let words = |letters| renamed(&head(of, letters), &self.numbers);
        let Some(about) = &self.excerpt.about else { return (words(HEAD_CHARS), true) };
        let whole = words(SOUGHT_CHARS);
        if whole.contains(about) { (whole, true) } else { (words(HEAD_CHARS), false) }
    }

    fn begin(&mut self, at: u64, input: &dyn Debug) {
        self.close();
        let (input, is_asked_for) = self.words(input);
        self.open = Some((Entry { at_s: ms(at) / 1_000.0, input, outputs: Vec::new() }, is_asked_for));
    }

    fn add(&mut self, output: &dyn Debug) {
        let (output, is_asked_for) = self.words(output);
        if let Some((entry, _)) = self.open.as_mut().filter(|(_, whole)| *whole || is_asked_for) {
            entry.outputs.push(output);
        }
    }

    fn close(&mut self) {
        let Some((entry, _)) = self.open.take().filter(|(entry, whole)| *whole || !entry.outputs.is_empty()) else {
            return;
        };
        if self.entries.len() == STEPS_MAX {
            self.left_out += 1;
        } else {
            self.entries.push(entry);
        }
    }
}

impl World {
    /// A node opens, or with a step takes that.
    pub(super) fn note_step(&mut self, node: u32, step: Option<&Step<Input>>) {
        let Some(diary) = self.diary.as_mut().filter(|diary| diary.is_about(node, self.at)) else { return };
        if diary.numbers.len() != self.numbers.len() {
            diary.numbers = self.numbers.iter().map(|(id, number)| (format!("{id:?}"), format!("#{number}"))).collect();
        }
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
        if let Some(diary) = self.diary.as_mut().filter(|diary| diary.is_about(node, self.at)) {
            for output in outputs {
                diary.add(output);
            }
        }
    }

    /// The steps that were written down, and how many came after them.
    pub(crate) fn diary(&mut self) -> (Vec<Entry>, u64) {
        let Some(mut diary) = self.diary.take() else { return (Vec::new(), 0) };
        diary.close();
        (diary.entries, diary.left_out)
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

    fn diary(about: Option<&str>) -> Diary {
        Diary::of(Excerpt { node: 0, since_ns: 0, about: about.map(str::to_owned) })
    }

    #[test]
    fn a_full_diary_counts_what_it_leaves_out() {
        let mut diary = diary(None);
        (0..STEPS_MAX + 2).for_each(|number| diary.begin(0, &number));
        diary.close();
        assert_eq!((diary.entries.len(), diary.left_out, &*diary.entries[0].input), (STEPS_MAX, 2, "0"));
    }

    #[test]
    fn what_is_sought_is_found_far_into_a_step_and_shown_with_its_cause_or_its_effects() {
        let mut diary = diary(Some("77"));
        let long: Vec<u32> = (0..HEAD_CHARS).map(|_| 1).chain([77]).collect();
        for (input, outputs) in [(&vec![1], [2, 3]), (&long, [4, 5]), (&vec![6], [8, 77])] {
            diary.begin(0, input);
            for output in &outputs {
                diary.add(output);
            }
        }
        diary.close();
        let [cause, effect] = &diary.entries[..] else { panic!("{:?}", diary.entries) };
        assert!(cause.input.ends_with("77]") && cause.outputs == ["4", "5"], "{cause:?}");
        assert!(effect.input == "[6]" && effect.outputs == ["77"], "{effect:?}");
    }
}
