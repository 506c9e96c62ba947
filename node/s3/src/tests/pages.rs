//! The tree of pages by itself.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex},
};

use bocage_blob::Owner;

use super::*;
use crate::{
    index::{Found, Link, Merge, Page, Reader},
    model::{Extent, Pages},
};

#[derive(Default)]
struct Tree {
    chunks: Arc<Mutex<HashMap<Extent, Bytes>>>,
    pages: Pages,
}

impl Tree {
    fn reader(&self) -> Reader {
        let chunks = self.chunks.clone();
        Reader::new(4 << 10, move |extent| Box::pin(std::future::ready(Ok(lock(&chunks).get(&extent).cloned()))))
    }

    /// Returns how many pages it wrote.
    async fn edit(&mut self, edits: &BTreeMap<Bytes, Bytes>) -> Result<usize> {
        let reader = self.reader();
        let mut merge = Merge::new(&reader, Owner([0; 32]), self.pages, edits.clone().into_iter().collect());
        let mut written = 0;
        while let pages = merge.next_pages(3).await?
            && !pages.is_empty()
        {
            written += pages.len();
            lock(&self.chunks).extend(pages);
        }
        self.pages = merge.into_pages();
        Ok(written)
    }

    async fn leaves(&self) -> Vec<Arc<Page>> {
        let (reader, mut pending, mut leaves) = (self.reader(), Vec::from_iter(Link::root(self.pages.root)), vec![]);
        while let Some(link) = pending.pop() {
            match reader.open(&link).await.unwrap().expect("every page fits its link") {
                page if page.height == 0 => leaves.push(page),
                page => pending.extend(page.links().rev()),
            }
        }
        leaves
    }
}

fn rows(numbers: impl Iterator<Item = usize>, length: usize) -> BTreeMap<Bytes, Bytes> {
    numbers.map(|number| (format!("{number:06}").into(), data(number, length))).collect()
}

#[tokio::test]
async fn random_edits_leave_the_rows_of_a_map() {
    for seed in 0..12 {
        let (mut tree, mut model, mut dice) = (Tree::default(), BTreeMap::new(), Dice::new(seed));
        for _ in 0..25 {
            let (start, step, deletes) = (dice.below(600), 1 + dice.below(9), dice.below(5));
            let mut edits = BTreeMap::new();
            for number in (start..).step_by(step).take([1, 5, 300][dice.below(3)]) {
                let key = format!("{number:04}").repeat(if number % 97 == 0 { 200 } else { 1 });
                let length = if dice.below(4) < deletes { 0 } else { [1, 30, 30, 60, 2_000][dice.below(5)] };
                edits.insert(Bytes::from(key), data(dice.below(1_000), length));
            }
            tree.edit(&edits).await.unwrap();
            model.extend(edits.clone());
            model.retain(|_, value| !value.is_empty());

            let found: Vec<_> = tree.leaves().await.iter().flat_map(|page| page.entries()).collect();
            assert!(found == Vec::from_iter(model.clone()), "seed {seed}");
            let bytes: usize = model.iter().map(|(key, value)| key.len() + value.len()).sum();
            assert_eq!((tree.pages.rows, tree.pages.bytes), (model.len() as u64, bytes as u64));
            for key in edits.keys().take(10) {
                match tree.reader().get(tree.pages.root, key).await.unwrap() {
                    Found::At(value) => assert_eq!(Some(&value), model.get(key)),
                    Found::Nothing => assert!(!model.contains_key(key)),
                    Found::Lost(_) => panic!("seed {seed} lost a page"),
                }
            }
        }
        tree.edit(&model.into_keys().map(|key| (key, Bytes::new())).collect()).await.unwrap();
        assert_eq!(tree.pages, Pages::default());
    }
}

#[tokio::test]
async fn an_edit_rewrites_one_path_and_deletions_merge_pages() {
    let mut tree = Tree::default();
    tree.edit(&rows(0..5_000, 34)).await.unwrap();
    let full = tree.leaves().await.len();
    assert!((400..500).contains(&full), "{full} leaves for 200,000 bytes");
    assert!(tree.edit(&rows(2_500..2_501, 33)).await.unwrap() <= 6);
    for remainder in 1..10 {
        tree.edit(&rows((0..5_000).filter(|number| number % 10 == remainder), 0)).await.unwrap();
    }
    assert!(tree.leaves().await.len() < full / 5);
}

#[tokio::test]
async fn a_page_in_the_wrong_place_counts_as_lost() {
    let mut tree = Tree::default();
    tree.edit(&rows(0..100, 34)).await.unwrap();
    let link = async |key: &str| match tree.reader().seek(tree.pages.root, key.as_bytes(), 0).await.unwrap() {
        Found::At(link) => link.extent,
        _ => unreachable!(),
    };
    let (first, last) = (link("000000").await, link("000099").await);
    for other in [last, tree.pages.root] {
        let page = lock(&tree.chunks)[&other].clone();
        lock(&tree.chunks).insert(first, page);
        assert!(matches!(tree.reader().get(tree.pages.root, b"000000").await.unwrap(), Found::Lost(_)));
        assert!(matches!(tree.reader().get(tree.pages.root, b"000099").await.unwrap(), Found::At(_)));
        assert_eq!(code(tree.edit(&rows(0..1, 1)).await), "InternalError");
    }
}

#[tokio::test]
async fn reading_every_leaf_leaves_the_pages_above_them_in_the_cache() {
    let (mut tree, rows) = (Tree::default(), rows(0..400, 1_000));
    tree.edit(&rows).await.unwrap();
    let (chunks, fetched) = (tree.chunks.clone(), Arc::new(Mutex::new(0)));
    let count = fetched.clone();
    let reader = Reader::new(256 << 10, move |extent| {
        *lock(&count) += 1;
        Box::pin(std::future::ready(Ok(lock(&chunks).get(&extent).cloned())))
    });
    for _ in 0..2 {
        *lock(&fetched) = 0;
        for key in rows.keys() {
            assert!(matches!(reader.get(tree.pages.root, key).await, Ok(Found::At(_))));
        }
    }
    let leaves = tree.leaves().await.len();
    assert_eq!(*lock(&fetched), leaves);
}

#[tokio::test]
async fn a_merge_frees_the_cached_pages_that_it_replaces() {
    let mut tree = Tree::default();
    tree.edit(&rows(0..100, 34)).await.unwrap();
    let reader = tree.reader();
    let root = reader.open(&Link::root(tree.pages.root).unwrap()).await.unwrap().unwrap();
    let mut merge = Merge::new(&reader, Owner([0; 32]), tree.pages, rows(0..1, 1).into_iter().collect());
    while !merge.next_pages(3).await.unwrap().is_empty() {}
    assert_eq!(Arc::strong_count(&root), 2, "readers need it until the new tree is published");
    merge.into_pages();
    assert_eq!(Arc::strong_count(&root), 1);
}
