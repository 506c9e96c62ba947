//! Lines: an app that is recovered while others go on has several histories side by side, of which one stands. An answer does
//! not say which gave it, but it names an index; and who applied what when is known. So the checkers that follow one history are
//! told only of answers that no other can have given.
//!
//! Of the other lines one thing is promised (`docs/apps/recovery.md`): what they acknowledged, their members keep for the tenant.
use std::collections::{BTreeMap, BTreeSet};

use bocage_protocol::cell::Line;

/// The checker's memory of one app.
#[derive(Debug, Default)]
pub(crate) struct Lines {
    courses: BTreeMap<Line, Course>,
    /// On which each node applied last.
    last: BTreeMap<u32, Line>,
    /// Its tenant has said that a line which he ends may go on.
    accepts_fork: bool,
}

/// How a line went.
#[derive(Debug, Default)]
struct Course {
    /// The first index that was seen on it.
    first: u64,
    /// When that one and each later one was first applied.
    applied_at: Vec<u64>,
    /// The highest index that a client was told.
    acknowledged: u64,
    /// Nodes that have applied its highest index, on the disks that they have.
    holders: BTreeSet<u32>,
    /// A member that gave it up has kept what it held.
    is_kept: bool,
}

impl Course {
    fn applied_at(&self, index: u64) -> Option<u64> {
        self.applied_at.get(usize::try_from(index.checked_sub(self.first)?).ok()?).copied()
    }

    /// Whether it has applied this index since then. It began by applying all that its survivor had, agreed or not.
    fn has_applied_since(&self, index: u64, since: u64) -> bool {
        self.applied_at(index.max(self.first)).is_some_and(|at| at >= since)
    }
}

impl Lines {
    /// The line that stands, of all that have begun.
    pub(crate) fn standing(&self) -> Line {
        self.courses.last_key_value().map_or(Line::FIRST, |(line, _)| *line)
    }

    /// The tenant signs a recovery that is carried out though the old line may go on.
    pub(crate) const fn accept_fork(&mut self) {
        self.accepts_fork = true;
    }

    /// Whether lines may take writes side by side. If not, every answer is held against the one that stands.
    pub(crate) fn is_forked(&self) -> bool {
        self.courses.len() > 1 && (self.accepts_fork || self.courses.keys().any(|line| self.has_twin(*line)))
    }

    fn has_twin(&self, line: Line) -> bool {
        self.courses.keys().any(|other| other.number == line.number && *other != line)
    }

    /// A node applied an entry. Whether that is the first sign of a line that a recovery began.
    pub(crate) fn applied(&mut self, node: u32, line: Line, index: u64, at: u64) -> bool {
        self.last.insert(node, line);
        let is_new = !self.courses.contains_key(&line);
        let new = || Course { first: index, ..Course::default() };
        let course = self.courses.entry(line).or_insert_with(new);
        while course.first + course.applied_at.len() as u64 <= index {
            course.applied_at.push(at);
            course.holders.clear();
        }
        if course.applied_at(index + 1).is_none() {
            course.holders.insert(node);
        }
        is_new && line != Line::FIRST
    }

    /// When the earliest of the lines began that this one may not descend from: what was answered since may be of that.
    pub(crate) fn rivalled_since(&self, line: Line) -> Option<u64> {
        let is_rival = |other: &Line| *other != line && (other.number >= line.number || self.has_twin(*other));
        self.courses.iter().filter(|(other, _)| is_rival(other)).filter_map(|(_, it)| it.applied_at(it.first)).min()
    }

    /// A write that `began` then was acknowledged at an index. By which line, if only one can have. If none can, it is held against
    /// the one that stands.
    pub(crate) fn acknowledged(&mut self, index: u64, began: u64) -> Option<Line> {
        if !self.is_forked() || !self.courses.values().any(|it| it.has_applied_since(index, began)) {
            return Some(self.standing());
        }
        let mut able = self.courses.iter_mut().filter(|(_, it)| it.has_applied_since(index, began));
        let ((line, course), None) = (able.next()?, able.next()) else { return None };
        course.acknowledged = course.acknowledged.max(index);
        Some(*line)
    }

    /// Whether no line but the one that stands can have answered a read that `began` then as of this index.
    pub(crate) fn is_read_of_the_standing(&self, index: u64, began: u64) -> bool {
        let was_there = |it: &Course| {
            it.applied_at(index).is_some() && it.applied_at(index.saturating_add(1)).is_none_or(|at| at >= began)
        };
        !self.is_forked() || !self.courses.values().rev().skip(1).any(was_there)
    }

    /// A node has given up its replica, and kept what it held.
    pub(crate) fn kept(&mut self, node: u32) {
        if let Some(course) = self.last.get(&node).and_then(|line| self.courses.get_mut(line)) {
            course.is_kept = true;
        }
    }

    /// A node has lost its disk.
    pub(crate) fn wiped(&mut self, node: u32) {
        for course in self.courses.values_mut() {
            course.holders.remove(&node);
        }
    }

    /// Lines that do not stand, have acknowledged what no later one began with, and of which nobody has kept anything, though a node
    /// `runs` that held all of it. With the last index that each acknowledged.
    pub(crate) fn unkept(&self, runs: impl Fn(u32) -> bool) -> Vec<(Line, u64)> {
        let is_inherited = |line: Line, index: u64| {
            self.courses.iter().any(|(later, course)| later.number > line.number && index < course.first)
        };
        let is_owed = |it: &Course| !it.is_kept && it.acknowledged > 0 && it.holders.iter().any(|node| runs(*node));
        let owed = self.courses.iter().rev().skip(1).filter(|(_, course)| is_owed(course));
        owed.map(|(line, it)| (*line, it.acknowledged)).filter(|(line, index)| !is_inherited(*line, *index)).collect()
    }
}

#[cfg(test)]
mod tests {
    use bocage_protocol::time::Timestamp;

    use super::*;

    fn line(number: u64, made_ms: u64) -> Line {
        Line { number, recovered: Some(Timestamp(made_ms)) }
    }

    /// Node 0 applies the indices 1 to 20 of the first line, at ten times as much; node 1 begins a second behind index 5, at 150.
    fn recovered() -> Lines {
        let mut lines = Lines::default();
        assert!((1..=20).all(|index| !lines.applied(0, Line::FIRST, index, index * 10)));
        assert!(lines.applied(1, line(2, 1), 6, 150));
        assert!((7..=19).all(|index| !lines.applied(1, line(2, 1), index, index * 10 + 100)));
        lines
    }

    fn forked() -> Lines {
        Lines { accepts_fork: true, ..recovered() }
    }

    #[test]
    fn without_a_fork_every_answer_is_held_against_the_line_that_stands() {
        let mut lines = recovered();
        assert_eq!(lines.acknowledged(20, 195), Some(line(2, 1)));
        assert!(lines.is_read_of_the_standing(20, 205));
    }

    #[test]
    fn in_a_fork_an_answer_is_of_the_line_that_was_at_its_index_meanwhile() {
        let mut lines = forked();
        assert_eq!(lines.acknowledged(20, 195), Some(Line::FIRST));
        assert_eq!(lines.acknowledged(8, 175), Some(line(2, 1)));
        assert_eq!(lines.acknowledged(17, 165), None, "both have applied it since");
        assert_eq!(lines.acknowledged(5, 145), Some(line(2, 1)), "it began with that");
        assert_eq!(lines.acknowledged(21, 195), Some(line(2, 1)), "no line has applied it");
        assert!(lines.is_read_of_the_standing(8, 175));
        assert!(!lines.is_read_of_the_standing(17, 175) && !lines.is_read_of_the_standing(20, 999));
    }

    #[test]
    fn two_lines_of_one_number_are_a_fork_and_rivals_of_all_that_follow() {
        let mut lines = recovered();
        assert_eq!(lines.rivalled_since(line(2, 1)), None);
        assert!(lines.applied(2, line(2, 2), 6, 400) && lines.is_forked());
        assert_eq!([line(2, 2), line(3, 3)].map(|it| lines.rivalled_since(it)), [Some(150); 2]);
        assert_eq!(lines.standing(), line(2, 2));
    }

    #[test]
    fn what_an_ended_line_alone_acknowledged_must_be_kept_by_one_of_its_members() {
        let mut lines = forked();
        lines.courses.entry(Line::FIRST).or_default().acknowledged = 5;
        assert_eq!(lines.unkept(|_| true), [], "the second line began with that");
        lines.acknowledged(20, 195);
        lines.kept(1);
        assert_eq!(lines.unkept(|_| true), [(Line::FIRST, 20)]);
        assert_eq!(lines.unkept(|node| node != 0), [], "who held it is gone");
        lines.kept(0);
        assert_eq!(lines.unkept(|_| true), []);
    }
}
