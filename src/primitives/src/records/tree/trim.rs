//! Removes any number of elements from both ends of a tree in logarithmic time.
//!
//! Subtrees outside of the range are only detached. Each gets a *mark*, and is removed later. Marks are stored below node 0,
//! which does not exist, so discarding the tree removes them too.

use std::ops::Range;

use super::{Child, Node, Tree};
use crate::engine::context::{Context, Outcome};
use crate::records::keys::{self, Record};

/// How many nodes one step removes or marks, without the children of the last one. All replicas must use the same number.
const AT_ONCE: usize = 100;

impl Tree {
    /// Keeps only a range of positions, which must contain an element. Continue with [`Tree::sweep`].
    pub(crate) fn trim(&mut self, context: &mut Context<'_>, keep: Range<u64>) -> Outcome<()> {
        let root = self.root.take().unwrap_or_default();
        self.root = Some(self.trim_below(context, root, keep)?);
        Ok(())
    }

    fn trim_below(&self, context: &mut Context<'_>, node: Node, keep: Range<u64>) -> Outcome<Node> {
        let kept = (0u64..).zip(node.elements).filter(|(position, _)| keep.contains(position));
        let elements = kept.map(|(_, element)| element).collect();
        let (mut children, mut first) = (Vec::new(), 0);
        for child in node.children {
            let inside = keep.start.saturating_sub(first)..keep.end.saturating_sub(first).min(child.elements);
            first += child.elements;
            if inside.is_empty() {
                self.mark(context, child.node)?;
            } else if inside == (0..child.elements) {
                children.push(child);
            } else {
                let whole = self.read(&context.view(), child.node)?;
                let rest = self.trim_below(context, whole, inside)?;
                self.write(context, child.node, &rest)?;
                children.push(Child::new(child.node, &rest));
            }
        }
        Ok(Node { elements, children })
    }

    fn mark(&self, context: &mut Context<'_>, node: u64) -> Outcome<()> {
        Ok(context.write(Record::Node, &[self.subkey(0).as_slice(), &node.to_be_bytes()].concat(), &())?)
    }

    /// Removes some detached nodes. Returns whether there might be more.
    pub(crate) fn sweep(&self, context: &mut Context<'_>) -> Outcome<bool> {
        let (marks, mut work) = (self.subkey(0), 0);
        while work < AT_ONCE {
            let Some((mark, _)) = context.view().scan_from(Record::Node, &marks).next().transpose()? else {
                return Ok(false);
            };
            let Some(number) = mark.strip_prefix(&marks).and_then(keys::subkey_number) else {
                return Ok(false);
            };
            let children = self.read(&context.view(), number)?.children;
            children.iter().try_for_each(|child| self.mark(context, child.node))?;
            self.delete(context, number)?;
            context.delete(Record::Node, &mark)?;
            work += 1 + children.len();
        }
        Ok(true)
    }
}
