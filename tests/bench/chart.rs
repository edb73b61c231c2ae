//! A chart of the main rates of one run, relative to those of etcd and NATS.

use std::path::Path;

use plotters::prelude::{
    BLACK, IntoDrawingArea as _, IntoFont as _, PathElement, RGBColor, Rectangle, SVGBackend, Text, WHITE,
};
use plotters::style::Color as _;

use crate::page::failed;
use crate::servers::System;
use crate::{Measurement, summary};

/// The label of each bar, its load, and the other system.
const BARS: [(&str, &str, System); 7] = [
    ("puts, relative to etcd", "put, 64 clients", System::Etcd),
    ("gets, relative to etcd", "get, 64 clients", System::Etcd),
    ("locks, relative to etcd", "lock pair, 64 locks", System::Etcd),
    ("puts of etcd's client, relative to etcd", "etcd API: put, 64 clients", System::Etcd),
    ("gets of etcd's client, relative to etcd", "etcd API: range, 1 key", System::Etcd),
    ("stream, relative to NATS with syncs", "stream, 64 clients", System::Nats),
    ("stream, relative to NATS without syncs", "stream, 64 clients", System::NatsNoSync),
];

/// The widths of the labels and of the longest bar, and the height of a row.
const LABEL: i32 = 300;
const BAR: i32 = 380;
const ROW: i32 = 30;

/// Draws the bars whose loads were measured.
pub(crate) fn write(file: &Path, measurements: &[Measurement]) -> anyhow::Result<()> {
    let bars = BARS
        .iter()
        .filter_map(|(label, case, other)| Some((*label, summary::rate_ratio(measurements, case, *other)?)));
    let bars: Vec<_> = bars.collect();
    let most = bars.iter().map(|(_, ratio)| *ratio).fold(1.0, f64::max);
    let x = |ratio: f64| LABEL + (f64::from(BAR) * ratio / most) as i32;
    let height = ROW * (bars.len() as i32 + 2);
    let area = SVGBackend::new(file, ((LABEL + BAR + 60) as u32, height as u32)).into_drawing_area();
    let text =
        |text: String, at| area.draw(&Text::new(text, at, ("sans-serif", 17).into_font())).map_err(failed);
    area.fill(&WHITE).map_err(failed)?;
    text(
        "Operations per second of Synod with 64 clients. The line is the other system.".to_owned(),
        (10, 10),
    )?;
    for (top, (label, ratio)) in (ROW * 3 / 2..).step_by(ROW as usize).zip(bars) {
        let bar =
            Rectangle::new([(LABEL, top), (x(ratio), top + ROW * 2 / 3)], RGBColor(70, 130, 200).filled());
        area.draw(&bar).map_err(failed)?;
        text(label.to_owned(), (10, top + 4))?;
        text(format!("{ratio:.1}"), (x(ratio.max(1.0)) + 6, top + 4))?;
    }
    area.draw(&PathElement::new([(x(1.0), ROW + 8), (x(1.0), height - 12)], BLACK)).map_err(failed)?;
    area.present().map_err(failed)
}
