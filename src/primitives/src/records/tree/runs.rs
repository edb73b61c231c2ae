//! Moves runs of adjacent elements. Each edit decodes and encodes whole nodes, so one for each small element costs hundreds of
//! times as much.

use prost::Message as _;

use super::{Edit, Element, NODE_BYTES, Place, Tree};
use crate::engine::context::{Context, Outcome};

impl Tree {
    /// Removes the elements of the first leaf, and returns them.
    pub(crate) fn take_first_leaf(&mut self, context: &mut Context<'_>) -> Outcome<Vec<Element>> {
        let mut node = self.root.clone().unwrap_or_default();
        while let Some(child) = node.children.first() {
            node = self.read(&context.view(), child.node)?;
        }
        self.edit(context, Place::Position(0), Edit::ClearLeaf)?;
        Ok(node.elements)
    }

    /// Inserts elements before a position. If they have keys, these must belong there.
    pub(crate) fn insert_all(
        &mut self,
        context: &mut Context<'_>,
        mut position: u64,
        elements: impl IntoIterator<Item = Element>,
    ) -> Outcome<()> {
        let mut rest = elements.into_iter().peekable();
        while rest.peek().is_some() {
            // An edit can add only a few nodes to a parent.
            let mut run = Vec::new();
            let mut bytes = 0;
            while bytes < NODE_BYTES
                && let Some(element) = rest.next()
            {
                bytes += 2 + element.encoded_len();
                run.push(element);
            }
            let count = run.len() as u64;
            self.edit(context, Place::Position(position), Edit::InsertAll(run))?;
            position += count;
        }
        Ok(())
    }

    /// Whether all keys are smaller than this one.
    pub(crate) fn ends_before(&self, key: &[u8]) -> bool {
        self.root.as_ref().is_none_or(|root| root.len() == 0 || *root.last_key() < *key)
    }
}
