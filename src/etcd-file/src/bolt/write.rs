//! Writes a bbolt file from its start to its end, from sorted entries.
//!
//! The first pages describe the whole file. So write it twice: first to nowhere, which gives its [`Layout`].

use std::io::{self, Write};

use bytes::BufMut as _;

use super::{BRANCH, ELEMENT_BYTES, FREE_LIST, HEADER_BYTES, IS_BUCKET, LEAF, MAGIC, META, VERSION, fnv1a};

const PAGE_BYTES: usize = 4_096;

/// The page of the free list, which is empty.
const FREE_LIST_PAGE: u64 = 2;

/// What the first pages say about the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Layout {
    root: u64,
    pages: u64,
}

impl Layout {
    pub(crate) const fn bytes(self) -> u64 {
        self.pages * PAGE_BYTES as u64
    }
}

/// An element of a leaf, or of a branch, which has no value.
struct Element {
    key: Vec<u8>,
    value: Vec<u8>,
    flags: u32,
    child: u64,
}

impl Element {
    const fn bytes(&self) -> usize {
        ELEMENT_BYTES + self.key.len() + self.value.len()
    }
}

/// The elements of one level of a tree that are not written yet.
#[derive(Default)]
struct Level {
    elements: Vec<Element>,
    bytes: usize,
}

/// Writes one bucket after another, in the order of their names.
pub(crate) struct Writer<W> {
    output: W,
    pages: u64,
    /// The tree of the current bucket, from the leaves up.
    levels: Vec<Level>,
    buckets: Vec<Element>,
}

impl<W: Write> Writer<W> {
    pub(crate) fn new(output: W, layout: Layout) -> io::Result<Self> {
        let mut writer = Self { output, pages: 0, levels: Vec::new(), buckets: Vec::new() };
        for transaction in [2, 1] {
            let mut meta = Vec::new();
            meta.extend([MAGIC, VERSION, PAGE_BYTES as u32, 0].map(u32::to_le_bytes).as_flattened());
            meta.extend(
                [layout.root, 0, FREE_LIST_PAGE, layout.pages, transaction]
                    .map(u64::to_le_bytes)
                    .as_flattened(),
            );
            meta.put_u64_le(fnv1a(&meta));
            writer.page(META, 0, &meta)?;
        }
        writer.page(FREE_LIST, 0, &[])?;
        Ok(writer)
    }

    /// Adds an entry to the current bucket. Its key must be greater than the previous one.
    pub(crate) fn put(&mut self, key: Vec<u8>, value: Vec<u8>) -> io::Result<()> {
        self.push(0, Element { key, value, flags: 0, child: 0 })
    }

    /// Ends the current bucket.
    pub(crate) fn end_bucket(&mut self, name: &str) -> io::Result<()> {
        let value = [self.end_tree()?, 0].map(u64::to_le_bytes).concat();
        self.buckets.push(Element { key: name.into(), value, flags: IS_BUCKET, child: 0 });
        Ok(())
    }

    /// Writes the root bucket.
    pub(crate) fn finish(mut self) -> io::Result<Layout> {
        for bucket in std::mem::take(&mut self.buckets) {
            self.push(0, bucket)?;
        }
        Ok(Layout { root: self.end_tree()?, pages: self.pages })
    }

    /// bbolt requires two elements in each branch. So two always remain for the next page.
    fn push(&mut self, height: usize, element: Element) -> io::Result<()> {
        if self.levels.len() == height {
            self.levels.push(Level::default());
        }
        let Some(level) = self.levels.get_mut(height) else { return Ok(()) };
        let is_full = HEADER_BYTES + level.bytes > PAGE_BYTES && level.elements.len() > 2;
        level.bytes += element.bytes();
        level.elements.push(element);
        if !is_full {
            return Ok(());
        }
        let rest = level.elements.split_off(level.elements.len() - 2);
        let full =
            std::mem::replace(level, Level { bytes: rest.iter().map(Element::bytes).sum(), elements: rest });
        let parent = self.node(height, full.elements)?;
        self.push(height + 1, parent)
    }

    /// Writes the rest of the current tree, and returns its root page.
    fn end_tree(&mut self) -> io::Result<u64> {
        let mut height = 0;
        loop {
            let level = self.levels.get_mut(height).map(std::mem::take).unwrap_or_default();
            let parent = self.node(height, level.elements)?;
            height += 1;
            if height >= self.levels.len() {
                self.levels.clear();
                return Ok(parent.child);
            }
            self.push(height, parent)?;
        }
    }

    /// Writes a leaf or a branch, and returns the element that refers to it.
    fn node(&mut self, height: usize, elements: Vec<Element>) -> io::Result<Element> {
        let number = |number: usize| u32::try_from(number).map_err(io::Error::other);
        let mut body = Vec::with_capacity(elements.iter().map(Element::bytes).sum());
        let mut key_start = elements.len() * ELEMENT_BYTES;
        for Element { key, value, flags, child } in &elements {
            let (distance, key_bytes) = (number(key_start - body.len())?, number(key.len())?);
            if height == 0 {
                body.extend(
                    [*flags, distance, key_bytes, number(value.len())?].map(u32::to_le_bytes).as_flattened(),
                );
            } else {
                body.extend([distance, key_bytes].map(u32::to_le_bytes).as_flattened());
                body.put_u64_le(*child);
            }
            key_start += key.len() + value.len();
        }
        for element in &elements {
            body.extend_from_slice(&element.key);
            body.extend_from_slice(&element.value);
        }
        let child = self.page(if height == 0 { LEAF } else { BRANCH }, elements.len(), &body)?;
        let key = elements.into_iter().next().map(|first| first.key).unwrap_or_default();
        Ok(Element { key, value: Vec::new(), flags: 0, child })
    }

    /// Writes a page, with further ones if the body needs them. Returns its ID.
    fn page(&mut self, kind: u16, elements: usize, body: &[u8]) -> io::Result<u64> {
        let (id, length) = (self.pages, (HEADER_BYTES + body.len()).div_ceil(PAGE_BYTES));
        let mut page = Vec::with_capacity(length * PAGE_BYTES);
        page.put_u64_le(id);
        page.put_u16_le(kind);
        page.put_u16_le(u16::try_from(elements).map_err(io::Error::other)?);
        page.put_u32_le(u32::try_from(length - 1).map_err(io::Error::other)?);
        page.extend_from_slice(body);
        page.put_bytes(0, length * PAGE_BYTES - page.len());
        self.pages += length as u64;
        self.output.write_all(&page).map(|()| id)
    }
}
