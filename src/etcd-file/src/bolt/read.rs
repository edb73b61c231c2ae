//! Reads the buckets of a bbolt file in order. It trusts no number in the file.

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use bytes::{Buf as _, Bytes};

use super::{
    BRANCH, BUCKET_BYTES, ELEMENT_BYTES, HEADER_BYTES, IS_BUCKET, LEAF, MAGIC, META_BYTES, VERSION, fnv1a,
};
use crate::error::{Error, damaged};

/// The page sizes of operating systems.
const PAGE_SIZES: [u64; 7] = [4 << 10, 8 << 10, 16 << 10, 32 << 10, 64 << 10, 1 << 10, 2 << 10];

/// Maximum size of a leaf and of a branch. A leaf has at most 4 large values.
const LEAF_BYTES_MAX: u64 = 64 << 20;
const BRANCH_BYTES_MAX: u64 = 1 << 20;

/// Maximum height of a tree.
const HEIGHT_MAX: usize = 32;

/// An open file.
#[derive(Debug)]
pub(crate) struct Database {
    file: File,
    meta: Meta,
}

#[derive(Clone, Copy, Debug)]
struct Meta {
    page_bytes: u64,
    root: u64,
    pages: u64,
    transaction: u64,
}

impl Meta {
    /// `None` if the page does not start with the magic number.
    fn read(file: &File, offset: u64) -> Option<Result<Self, Error>> {
        let mut bytes = [0; META_BYTES + 8];
        file.read_exact_at(&mut bytes, offset + HEADER_BYTES as u64).ok()?;
        let (checksum, mut fields) = (fnv1a(bytes.get(..META_BYTES)?), &bytes[..]);
        let [magic, version, page_bytes, _flags] = [(); 4].map(|()| fields.get_u32_le());
        let [root, _sequence, _free_list, pages, transaction, stored] = [(); 6].map(|()| fields.get_u64_le());
        let page_bytes = u64::from(page_bytes);
        let is_valid = stored == checksum && version == VERSION && PAGE_SIZES.contains(&page_bytes);
        let meta = is_valid.then_some(Self { page_bytes, root, pages, transaction });
        (magic == MAGIC).then(|| meta.ok_or_else(|| damaged("its header is invalid")))
    }
}

impl Database {
    pub(crate) fn open(file: File) -> Result<Self, Error> {
        let bytes = file.metadata()?.len();
        let why =
            if bytes == 0 { "it is empty" } else { "it does not start with the header of a bbolt database" };
        let first = Meta::read(&file, 0).ok_or(Error::NotASnapshot(why))??;
        let second = Meta::read(&file, first.page_bytes).and_then(Result::ok);
        let meta = second.filter(|second| second.transaction > first.transaction).unwrap_or(first);
        let expected = meta.pages.saturating_mul(meta.page_bytes);
        if bytes < expected {
            return Err(Error::Truncated { bytes, expected });
        }
        Ok(Self { file, meta })
    }

    pub(crate) const fn file(&self) -> &File {
        &self.file
    }

    /// The keys and values of a bucket, or `None` if it does not exist.
    pub(crate) fn bucket(&self, name: &str) -> Result<Option<Entries<'_>>, Error> {
        let mut buckets = self.entries(self.page(self.meta.root)?);
        while let Some(Element { flags, key, value }) = buckets.advance()? {
            if key == name && flags & IS_BUCKET != 0 {
                let root = match value.clone().try_get_u64_le() {
                    Ok(0) if value.len() > BUCKET_BYTES => Page::new(value.slice(BUCKET_BYTES..))?,
                    root => self.page(root.unwrap_or(0))?,
                };
                return Ok(Some(self.entries(root)));
            }
        }
        Ok(None)
    }

    fn entries(&self, root: Page) -> Entries<'_> {
        Entries { database: self, path: vec![root], last_key: Bytes::new(), pages_left: self.meta.pages }
    }

    fn page(&self, id: u64) -> Result<Page, Error> {
        let Meta { page_bytes, pages, .. } = self.meta;
        if !(2..pages).contains(&id) {
            return Err(damaged(format!("it refers to page {id}, but has {pages} pages")));
        }
        let mut header = [0; HEADER_BYTES];
        self.file.read_exact_at(&mut header, id * page_bytes)?;
        let mut fields = &header[..];
        let (own_id, kind, _count) = (fields.get_u64_le(), fields.get_u16_le(), fields.get_u16_le());
        let length = u64::from(fields.get_u32_le()) + 1;
        let bytes_max = if kind == LEAF { LEAF_BYTES_MAX } else { BRANCH_BYTES_MAX };
        if own_id != id || id + length > pages || length * page_bytes > bytes_max {
            return Err(damaged(format!("the header of page {id} is invalid")));
        }
        let mut bytes = vec![0; (length * page_bytes) as usize];
        self.file.read_exact_at(&mut bytes, id * page_bytes)?;
        Page::new(bytes.into())
    }
}

/// A leaf or a branch, and how far it was read.
struct Page {
    bytes: Bytes,
    is_leaf: bool,
    unread: std::ops::Range<usize>,
}

struct Element {
    flags: u32,
    key: Bytes,
    value: Bytes,
}

impl Page {
    fn new(bytes: Bytes) -> Result<Self, Error> {
        let mut fields = bytes.get(8..).unwrap_or_default();
        match (fields.try_get_u16_le(), fields.try_get_u16_le()) {
            (Ok(kind @ (LEAF | BRANCH)), Ok(count)) => {
                Ok(Self { bytes, is_leaf: kind == LEAF, unread: 0..count.into() })
            }
            _ => Err(damaged("a page of a bucket is neither a leaf nor a branch")),
        }
    }

    fn fields(&self, number: usize) -> Option<(usize, &[u8])> {
        let start = HEADER_BYTES + number * ELEMENT_BYTES;
        Some((start, self.bytes.get(start..start + ELEMENT_BYTES)?))
    }

    fn child(&self, number: usize) -> Option<u64> {
        self.fields(number)?.1.last_chunk().copied().map(u64::from_le_bytes)
    }

    fn element(&self, number: usize) -> Option<Element> {
        let (start, mut fields) = self.fields(number)?;
        let flags = fields.get_u32_le();
        let [distance, key_bytes, value_bytes] = [(); 3].map(|()| fields.get_u32_le() as usize);
        let part =
            |start: usize, bytes| self.bytes.get(start..start + bytes).map(|it| self.bytes.slice_ref(it));
        let key = part(start + distance, key_bytes)?;
        Some(Element { flags, key, value: part(start + distance + key_bytes, value_bytes)? })
    }
}

/// The keys and values of a bucket. It ends after an error.
pub(crate) struct Entries<'a> {
    database: &'a Database,
    /// The pages from the root to the next entry.
    path: Vec<Page>,
    last_key: Bytes,
    /// No tree has more pages than the file.
    pages_left: u64,
}

impl Entries<'_> {
    fn advance(&mut self) -> Result<Option<Element>, Error> {
        let outside = || damaged("an entry is outside of its page");
        while let Some(page) = self.path.last_mut() {
            let Some(number) = page.unread.next() else {
                self.path.pop();
                continue;
            };
            if page.is_leaf {
                let element = page.element(number).ok_or_else(outside)?;
                if element.key <= self.last_key {
                    return Err(damaged("the keys of a bucket are not in order"));
                }
                self.last_key = element.key.clone();
                return Ok(Some(element));
            }
            let child = page.child(number).ok_or_else(outside)?;
            if self.path.len() == HEIGHT_MAX || self.pages_left == 0 {
                return Err(damaged("the pages of a bucket are not a tree"));
            }
            self.pages_left -= 1;
            self.path.push(self.database.page(child)?);
        }
        Ok(None)
    }
}

impl Iterator for Entries<'_> {
    type Item = Result<(Bytes, Bytes), Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let element = self.advance().inspect_err(|_| self.path.clear()).transpose()?;
        Some(element.map(|element| (element.key, element.value)))
    }
}
