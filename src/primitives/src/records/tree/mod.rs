//! A sequence of elements that can be found by position or by key in logarithmic time: a B-tree that counts its elements.
//!
//! The owner stores the root in its own record, so a small tree needs no other. The nodes below it are records `Node`, whose
//! subkeys are the number of the tree and the number of the node. A node has about 2 KiB. So a small element costs a few
//! bytes more than its size, instead of a record of its own.
//!
//! Each node knows the number of elements, the last key and the first deadline of its children. A tree is ordered either by
//! position or by key: its elements have either no keys, or ascending ones.

mod runs;
mod trim;

use bytes::Bytes;
use prost::Message as _;
use synod_types::LogTime;

use crate::engine::context::{Context, Failure, Outcome, View};
use crate::features::undo::times::{Shift, Translate};
use crate::records::keys::Record;
use crate::records::page::Page;

/// A node is split if its elements have more bytes.
const NODE_BYTES: usize = 2_048;
/// A node with fewer bytes is merged with its neighbor.
const SMALL_NODE_BYTES: usize = NODE_BYTES / 4;
/// Maximum number of children of a node, and their size if there are more than a few.
const CHILDREN_MAX: usize = 64;
const CHILDREN_BYTES_MAX: usize = 8 * NODE_BYTES;
const FEW_CHILDREN: usize = 3;

/// An element. The tags are persisted: they and their meaning never change.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Element {
    /// Empty in a sequence that is ordered by position.
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) value: Bytes,
    #[prost(uint64, tag = "3")]
    pub(crate) version: u64,
    /// When the TTL ends; none if there is no TTL.
    #[prost(uint64, optional, tag = "4")]
    pub(crate) deadline_ms: Option<u64>,
}

/// What a node knows about a child.
#[derive(Clone, PartialEq, prost::Message)]
struct Child {
    #[prost(uint64, tag = "1")]
    node: u64,
    #[prost(uint64, tag = "2")]
    elements: u64,
    #[prost(bytes = "bytes", tag = "3")]
    last_key: Bytes,
    #[prost(uint64, optional, tag = "4")]
    deadline_ms: Option<u64>,
    /// The total size of the keys and values.
    #[prost(uint64, tag = "5")]
    bytes: u64,
    /// The greatest version of an element.
    #[prost(uint64, tag = "6")]
    version: u64,
}

/// A leaf with elements, or an inner node with children.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Node {
    #[prost(message, repeated, tag = "1")]
    elements: Vec<Element>,
    #[prost(message, repeated, tag = "2")]
    children: Vec<Child>,
}

/// A tree, as stored by its owner. Store it after every change.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Tree {
    #[prost(message, optional, tag = "1")]
    root: Option<Node>,
    /// The index of the command that stored the first node, or 0 if there are none.
    #[prost(uint64, tag = "2")]
    number: u64,
    /// The number of the last node.
    #[prost(uint64, tag = "3")]
    last_node: u64,
}

/// Where an element is.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Place<'a> {
    Position(u64),
    Key(&'a [u8]),
    /// The element with the first deadline.
    FirstDeadline,
}

/// A change of one element.
enum Edit {
    /// Inserts an element before the place.
    Insert(Element),
    /// Replaces the element at the place, or inserts one if there is none.
    Put(Element),
    Remove,
    /// Inserts elements before the place.
    InsertAll(Vec<Element>),
    /// Removes all elements of the leaf with the place.
    ClearLeaf,
}

impl Node {
    fn len(&self) -> u64 {
        self.elements.len() as u64 + self.children.iter().map(|child| child.elements).sum::<u64>()
    }

    fn deadline_ms(&self) -> Option<u64> {
        let of_elements = self.elements.iter().filter_map(|element| element.deadline_ms);
        of_elements.chain(self.children.iter().filter_map(|child| child.deadline_ms)).min()
    }

    fn bytes(&self) -> u64 {
        let of_elements =
            self.elements.iter().map(|element| (element.key.len() + element.value.len()) as u64);
        of_elements.chain(self.children.iter().map(|child| child.bytes)).sum()
    }

    fn version(&self) -> u64 {
        let of_elements = self.elements.iter().map(|element| element.version);
        of_elements.chain(self.children.iter().map(|child| child.version)).max().unwrap_or(0)
    }

    fn last_key(&self) -> Bytes {
        let of_element = self.elements.last().map(|element| &element.key);
        of_element.or_else(|| self.children.last().map(|child| &child.last_key)).cloned().unwrap_or_default()
    }

    /// Where a place is in a leaf: the element, or where to insert it.
    fn find(&self, place: Place<'_>) -> Result<usize, usize> {
        match place {
            Place::Position(position) => {
                let (position, len) = (usize::try_from(position).unwrap_or(usize::MAX), self.elements.len());
                if position < len { Ok(position) } else { Err(len) }
            }
            Place::Key(key) => self.elements.binary_search_by(|element| (*element.key).cmp(key)),
            Place::FirstDeadline => {
                let first = self.deadline_ms();
                let found = self.elements.iter().position(|element| element.deadline_ms == first);
                found.filter(|_| first.is_some()).ok_or(self.elements.len())
            }
        }
    }

    /// The child that contains a place, and the place in it. `None` for a leaf.
    fn child_at<'p>(&self, place: Place<'p>) -> Option<(usize, Place<'p>)> {
        let last = self.children.len().checked_sub(1)?;
        Some(match place {
            Place::Position(mut position) => {
                for (at, child) in self.children.iter().enumerate() {
                    if position < child.elements || at == last {
                        return Some((at, Place::Position(position)));
                    }
                    position -= child.elements;
                }
                return None;
            }
            Place::Key(key) => {
                (self.children.partition_point(|child| *child.last_key < *key).min(last), place)
            }
            Place::FirstDeadline => {
                let first = self.deadline_ms();
                (self.children.iter().position(|child| child.deadline_ms == first).unwrap_or(last), place)
            }
        })
    }

    fn edit(&mut self, place: Place<'_>, edit: Edit) -> Option<Element> {
        match (edit, self.find(place)) {
            (Edit::Put(element), Ok(at)) => {
                self.elements.get_mut(at).map(|found| std::mem::replace(found, element))
            }
            (Edit::Insert(element), Ok(at) | Err(at)) | (Edit::Put(element), Err(at)) => {
                self.elements.insert(at, element);
                None
            }
            (Edit::Remove, Ok(at)) => Some(self.elements.remove(at)),
            (Edit::Remove, Err(_)) => None,
            (Edit::InsertAll(elements), Ok(at) | Err(at)) => {
                self.elements.splice(at..at, elements);
                None
            }
            (Edit::ClearLeaf, _) => {
                self.elements.clear();
                None
            }
        }
    }

    fn is_too_large(&self) -> bool {
        let (elements, children, bytes) = (self.elements.len(), self.children.len(), self.encoded_len());
        (elements > 1 && bytes > NODE_BYTES)
            || children > CHILDREN_MAX
            || (children > FEW_CHILDREN && bytes > CHILDREN_BYTES_MAX)
    }

    /// Divides the node into nodes that are not too large.
    fn split(mut self) -> Vec<Self> {
        if !self.is_too_large() {
            return vec![self];
        }
        let (half, len) = (self.encoded_len() / 2, self.elements.len());
        let mut bytes = 0;
        let in_first_half = |element: &&Element| {
            bytes += element.encoded_len();
            bytes <= half
        };
        let at = self.elements.iter().take_while(in_first_half).count().clamp(1, len.max(2) - 1).min(len);
        let elements = self.elements.split_off(at);
        let children = self.children.split_off(self.children.len() / 2);
        let mut parts = self.split();
        parts.extend(Self { elements, children }.split());
        parts
    }
}

impl Translate for Node {
    fn translate(&mut self, shift: Shift) {
        self.elements.iter_mut().for_each(|element| element.deadline_ms.translate(shift));
        self.children.iter_mut().for_each(|child| child.deadline_ms.translate(shift));
    }
}

impl Translate for Tree {
    fn translate(&mut self, shift: Shift) {
        self.root.translate(shift);
    }
}

impl Child {
    fn new(number: u64, node: &Node) -> Self {
        Self {
            node: number,
            elements: node.len(),
            last_key: node.last_key(),
            deadline_ms: node.deadline_ms(),
            bytes: node.bytes(),
            version: node.version(),
        }
    }
}

impl Tree {
    /// The number of elements.
    pub(crate) fn len(&self) -> u64 {
        self.root.as_ref().map_or(0, Node::len)
    }

    /// The total size of the keys and values.
    pub(crate) fn bytes(&self) -> u64 {
        self.root.as_ref().map_or(0, Node::bytes)
    }

    /// The greatest version of an element: that of the last write, unless its element was removed.
    pub(crate) fn version(&self) -> u64 {
        self.root.as_ref().map_or(0, Node::version)
    }

    /// The first deadline of an element.
    pub(crate) fn first_deadline(&self) -> Option<LogTime> {
        self.root.as_ref().and_then(Node::deadline_ms).map(LogTime)
    }

    /// The element at a place.
    pub(crate) fn get(&self, view: &View<'_>, place: Place<'_>) -> Outcome<Option<Element>> {
        self.root.as_ref().map_or(Ok(None), |root| self.get_below(view, root, place))
    }

    fn get_below(&self, view: &View<'_>, node: &Node, place: Place<'_>) -> Outcome<Option<Element>> {
        match node.child_at(place) {
            None => Ok(node.find(place).ok().and_then(|at| node.elements.get(at)).cloned()),
            Some((at, place)) => match node.children.get(at) {
                Some(child) => self.get_below(view, &self.read(view, child.node)?, place),
                None => Ok(None),
            },
        }
    }

    /// Adds the elements from a place on to a page.
    pub(crate) fn fill(&self, view: &View<'_>, from: Place<'_>, page: &mut Page<Element>) -> Outcome<()> {
        if let Some(root) = &self.root {
            self.fill_below(view, root, from, page)?;
        }
        Ok(())
    }

    /// Returns whether the page has space for more.
    fn fill_below(
        &self,
        view: &View<'_>,
        node: &Node,
        from: Place<'_>,
        page: &mut Page<Element>,
    ) -> Outcome<bool> {
        let Some((first, from)) = node.child_at(from) else {
            let (Ok(at) | Err(at)) = node.find(from);
            let mut elements = node.elements.iter().skip(at);
            return Ok(
                elements.all(|element| page.push_at(&element.key, element.clone(), element.encoded_len()))
            );
        };
        for (at, child) in node.children.iter().enumerate().skip(first) {
            let from = if at == first { from } else { Place::Position(0) };
            if !self.fill_below(view, &self.read(view, child.node)?, from, page)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Inserts an element before a place.
    pub(crate) fn insert(
        &mut self,
        context: &mut Context<'_>,
        place: Place<'_>,
        element: Element,
    ) -> Outcome<()> {
        self.edit(context, place, Edit::Insert(element)).map(drop)
    }

    /// Replaces the element at a place and returns it, or inserts one if there is none.
    pub(crate) fn put(
        &mut self,
        context: &mut Context<'_>,
        place: Place<'_>,
        element: Element,
    ) -> Outcome<Option<Element>> {
        self.edit(context, place, Edit::Put(element))
    }

    /// Removes and returns the element at a place.
    pub(crate) fn remove(&mut self, context: &mut Context<'_>, place: Place<'_>) -> Outcome<Option<Element>> {
        self.edit(context, place, Edit::Remove)
    }

    /// Removes all elements, however many there are.
    pub(crate) fn discard(self, context: &mut Context<'_>) -> Outcome<()> {
        if self.number != 0 {
            context.discard(Record::Node, &self.number.to_be_bytes())?;
        }
        Ok(())
    }

    fn edit(&mut self, context: &mut Context<'_>, place: Place<'_>, edit: Edit) -> Outcome<Option<Element>> {
        let mut root = self.root.take().unwrap_or_default();
        let previous = self.edit_below(context, &mut root, place, edit)?;
        while let [only] = &*root.children {
            let number = only.node;
            root = self.read(&context.view(), number)?;
            self.delete(context, number)?;
        }
        if root.is_too_large() {
            let mut children = Vec::new();
            for part in root.split() {
                let number = self.next_node(context);
                self.write(context, number, &part)?;
                children.push(Child::new(number, &part));
            }
            root = Node { elements: Vec::new(), children };
        }
        self.root = Some(root);
        Ok(previous)
    }

    fn edit_below(
        &mut self,
        context: &mut Context<'_>,
        node: &mut Node,
        place: Place<'_>,
        edit: Edit,
    ) -> Outcome<Option<Element>> {
        let Some((at, place)) = node.child_at(place) else { return Ok(node.edit(place, edit)) };
        let number = node.children.get(at).map_or(0, |child| child.node);
        let mut child = self.read(&context.view(), number)?;
        let previous = self.edit_below(context, &mut child, place, edit)?;
        self.replace(context, node, at, child)?;
        Ok(previous)
    }

    /// Stores a child that has changed. Merges it with its neighbor if it is small, and splits it if it is too large.
    fn replace(
        &mut self,
        context: &mut Context<'_>,
        parent: &mut Node,
        at: usize,
        child: Node,
    ) -> Outcome<()> {
        let (mut at, mut child, number) = (at, child, parent.children.remove(at).node);
        if child.encoded_len() < SMALL_NODE_BYTES && !parent.children.is_empty() {
            let neighbor_at = at.min(parent.children.len() - 1);
            let neighbor_number = parent.children.get(neighbor_at).map_or(0, |neighbor| neighbor.node);
            let mut neighbor = self.read(&context.view(), neighbor_number)?;
            if neighbor.encoded_len() + child.encoded_len() < NODE_BYTES / 2 {
                parent.children.remove(neighbor_at);
                self.delete(context, neighbor_number)?;
                if neighbor_at < at {
                    std::mem::swap(&mut neighbor, &mut child);
                }
                child.elements.append(&mut neighbor.elements);
                child.children.append(&mut neighbor.children);
                at = neighbor_at;
            }
        }
        if child.len() == 0 {
            return self.delete(context, number);
        }
        for (offset, part) in child.split().into_iter().enumerate() {
            let number = if offset == 0 { number } else { self.next_node(context) };
            self.write(context, number, &part)?;
            parent.children.insert(at + offset, Child::new(number, &part));
        }
        Ok(())
    }

    fn next_node(&mut self, context: &Context<'_>) -> u64 {
        if self.number == 0 {
            self.number = context.environment.index.get();
        }
        self.last_node += 1;
        self.last_node
    }

    fn subkey(&self, node: u64) -> [u8; 16] {
        ((u128::from(self.number) << 64) | u128::from(node)).to_be_bytes()
    }

    fn read(&self, view: &View<'_>, node: u64) -> Outcome<Node> {
        let node = view.read(Record::Node, &self.subkey(node), "tree node")?;
        node.ok_or_else(|| Failure::unreadable("tree node"))
    }

    fn write(&self, context: &mut Context<'_>, number: u64, node: &Node) -> Outcome<()> {
        Ok(context.write(Record::Node, &self.subkey(number), node)?)
    }

    fn delete(&self, context: &mut Context<'_>, number: u64) -> Outcome<()> {
        Ok(context.delete(Record::Node, &self.subkey(number))?)
    }
}

#[cfg(test)]
mod tests;
