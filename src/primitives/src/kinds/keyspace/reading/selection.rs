//! Selects, filters and sorts the keys of one range.

use synod_proto::etcd::etcdserverpb::{RangeRequest, RangeResponse};

use super::output::Output;
use super::walk::{Version, Walk, Work};
use super::window::Window;
use crate::engine::context::{Outcome, View};
use crate::kinds::keyspace::range::omit_unwanted;
use crate::kinds::keyspace::sort::Sorting;
use crate::records::keys;

/// A range in progress.
pub(super) struct Selection {
    request: RangeRequest,
    past: Option<i64>,
    /// `None` while the keys of a pass are taken from the window.
    walk: Option<Walk>,
    /// `None` if the keys are returned in ascending order.
    window: Option<Window>,
    /// Whether the keys beyond the limit must be counted.
    counts: bool,
    /// The keys that this pass has seen, and how many of them its filters have accepted.
    seen: usize,
    accepted: usize,
    returned: usize,
}

impl Selection {
    /// A selection for the first pass, and whether its output has the order of the response. Without a limit, the length does
    /// not depend on the order.
    pub(super) fn measuring(request: RangeRequest, past: Option<i64>) -> Outcome<(Self, bool)> {
        let mut selection = Self { counts: true, ..Self::new(request, past)? };
        let is_in_order = selection.request.limit > 0 || selection.window.take().is_none();
        Ok((selection, is_in_order))
    }

    /// Selects the same keys for the second pass.
    pub(super) fn restarted(self) -> Outcome<Self> {
        Self::new(self.request, self.past)
    }

    fn new(request: RangeRequest, past: Option<i64>) -> Outcome<Self> {
        let window = Sorting::new(&request)?.order().filter(|_| !request.count_only).map(Window::new);
        let walk = Some(Walk::new(&request.key, &request.range_end, past));
        Ok(Self { request, past, walk, window, counts: false, seen: 0, accepted: 0, returned: 0 })
    }

    /// The fields of the response after its keys. Only for a finished selection that was not restarted.
    pub(super) fn summary(&self) -> RangeResponse {
        RangeResponse { more: self.accepted > self.limit(), count: self.seen as i64, ..Default::default() }
    }

    fn limit(&self) -> usize {
        usize::try_from(self.request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX)
    }

    /// Adds keys to the output, until the step has done its work. Returns whether all are added.
    pub(super) fn step(&mut self, view: &View<'_>, output: &mut Output, work: &mut Work) -> Outcome<bool> {
        loop {
            if !self.pass(view, output, work)? {
                return Ok(false);
            }
            let expected = self.accepted.min(self.limit());
            if self.returned == expected {
                return Ok(true);
            }
            if work.is_exhausted() {
                return Ok(false);
            }
            if let Some(mut version) = self.window.as_mut().and_then(Window::take) {
                omit_unwanted(&self.request, &mut version);
                work.add(Work::KEY);
                output.add(version, work);
                self.returned += 1;
            } else {
                self.walk = Some(Walk::new(&self.request.key, &self.request.range_end, self.past));
                self.seen = 0;
                self.accepted = 0;
            }
        }
    }

    /// Continues the pass over the range, if there is one. Returns whether it has ended.
    fn pass(&mut self, view: &View<'_>, output: &mut Output, work: &mut Work) -> Outcome<bool> {
        let limit = self.limit();
        let Self { request, walk: Some(walk), window, counts, seen, accepted, returned, .. } = self else {
            return Ok(true);
        };
        let sorting = Sorting::new(request)?;
        let is_plain = sorting.is_plain();
        let has_ended = walk.step(view, work, |version, work| {
            *seen += 1;
            // One more than the limit shows whether there are more.
            let is_cut = *accepted > limit && (window.is_none() || sorting.limits_first());
            if request.count_only || is_cut {
                return Ok(*counts);
            }
            match version {
                Version::Stored { key, stored } if is_plain && !request.keys_only && *returned < limit => {
                    output.add_stored(keys::subkey(&key), stored, work)?;
                    *returned += 1;
                }
                version => {
                    let own_bytes = version.archived_bytes();
                    let mut version = version.read(view, work)?;
                    if !sorting.accepts(&version) {
                        return Ok(true);
                    }
                    if let Some(window) = window {
                        work.add(sorting.compared_bytes(&version));
                        window.offer(version, own_bytes, limit - *returned);
                    } else if *returned < limit {
                        omit_unwanted(request, &mut version);
                        output.add(version, work);
                        *returned += 1;
                    }
                }
            }
            *accepted += 1;
            Ok(true)
        })?;
        if has_ended {
            self.walk = None;
            self.window.iter_mut().for_each(Window::end_pass);
        }
        Ok(has_ended)
    }
}
