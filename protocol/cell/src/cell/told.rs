//! What a cell said of itself last, small while it rests. A node may hold ten thousand cells that nobody uses, on the same few nodes
//! for the same few reasons: what one of them says is kept as what differs from another's.
use std::sync::Arc;

use bocage_base::codec;
use lz4_flex::block::{compress_prepend_size_with_dict, decompress_size_prepended_with_dict};

use super::Description;

/// So many are folded by a model before another takes its place, and only if they are unlike it: models, which are kept whole, stay a
/// small part of all that is kept.
const TRIES: u32 = 16;

/// A cell's description, to be read at any time.
#[derive(Clone, Debug, PartialEq)]
pub enum Told {
    /// By a cell that is in use.
    Whole(Arc<Description>),
    /// By one that rests.
    Folded(Arc<Folded>),
}

/// A description as what differs from a model.
#[derive(Debug, PartialEq)]
pub struct Folded {
    model: Arc<[u8]>,
    rest: Box<[u8]>,
}

/// Folds what the cells of one node said.
#[derive(Debug, Default)]
pub struct Folder {
    /// Another cell's description, encoded.
    model: Arc<[u8]>,
    tried: u32,
}

impl Told {
    /// What the cell said. Of one that rests, it costs a few microseconds.
    #[must_use]
    pub fn read(&self) -> Arc<Description> {
        match self {
            Self::Whole(description) => Arc::clone(description),
            Self::Folded(folded) => Arc::new(folded.unfold()),
        }
    }
}

impl Folded {
    fn unfold(&self) -> Description {
        let whole = decompress_size_prepended_with_dict(&self.rest, &self.model).expect("it was folded here");
        codec::decode("folded description", &whole).expect("it was encoded here")
    }
}

impl Folder {
    /// Makes a description small, unless the app is used while its cell rests: then it is read all the time.
    #[must_use]
    pub fn fold(&mut self, description: &Arc<Description>) -> Told {
        if !description.policy.converging.is_empty() {
            return Told::Whole(Arc::clone(description));
        }
        let whole = codec::encode(&**description);
        let rest = compress_prepend_size_with_dict(&whole, &self.model).into_boxed_slice();
        let folded = Folded { model: Arc::clone(&self.model), rest };
        self.tried += 1;
        let is_like_it = folded.rest.len() < whole.len() / 4;
        if self.model.is_empty() || (!is_like_it && self.tried > TRIES) {
            (self.model, self.tried) = (Arc::from(&*whole), 0);
        }
        Told::Folded(Arc::new(folded))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cell::{State, fixture};

    /// What a cell says on three nodes from this one on.
    fn of(first: usize) -> Arc<Description> {
        let hosts = fixture::hosts(first + 3);
        Arc::new(State::found(&fixture::genesis(&hosts[first..])).expect("it is sound").description())
    }

    fn bytes(told: &Told) -> usize {
        let Told::Folded(folded) = told else { panic!("it rests") };
        folded.rest.len()
    }

    #[test]
    fn cells_of_the_same_nodes_are_kept_as_what_differs_and_say_what_they_said() {
        let description = of(0);
        let sibling = Arc::new(Description { app: "another".into(), writer: 7, ..Description::clone(&description) });
        let mut folder = Folder::default();
        let [first, second] = [&description, &sibling].map(|it| folder.fold(it));
        assert_eq!([first.read(), second.read()], [description, sibling]);
        assert!(bytes(&second) * 8 < bytes(&first), "{} and {}", bytes(&second), bytes(&first));
    }

    #[test]
    fn a_model_that_nobody_is_like_gives_way_and_what_was_folded_by_it_stays_readable() {
        let (early, late) = (of(0), of(3));
        let mut folder = Folder::default();
        let kept = [folder.fold(&early), folder.fold(&early)];
        let sizes: Vec<usize> = (0..=TRIES + 1).map(|_| bytes(&folder.fold(&late))).collect();
        assert!(sizes[0] > sizes.last().expect("some were folded") * 8, "{sizes:?}");
        assert!(kept.iter().all(|told| told.read() == early));
    }
}
