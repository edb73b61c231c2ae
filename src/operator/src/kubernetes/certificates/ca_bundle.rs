//! Sets of trusted CA certificates. Pure.

const BEGIN: &str = "-----BEGIN CERTIFICATE-----";
const END: &str = "-----END CERTIFICATE-----";

/// A set of CA certificates in PEM format.
#[derive(Clone, Debug, Default)]
pub(in super::super) struct CaBundle(Vec<String>);

impl PartialEq for CaBundle {
    fn eq(&self, other: &Self) -> bool {
        self.contains(other) && other.contains(self)
    }
}

impl CaBundle {
    /// Parses the certificates of a PEM text and ignores other lines.
    pub(in super::super) fn of(pem: &str) -> Self {
        let block = |text: &str| {
            let (_, block) = text.split_once(BEGIN)?;
            let lines: Vec<_> = block.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
            Some(format!("{BEGIN}\n{}\n{END}\n", lines.join("\n")))
        };
        let mut texts: Vec<_> = pem.split(END).collect();
        // The text after the last certificate.
        texts.pop();
        Self(texts.into_iter().filter_map(block).collect())
    }

    pub(in super::super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(in super::super) fn contains(&self, other: &Self) -> bool {
        other.0.iter().all(|block| self.0.contains(block))
    }

    /// The certificates of both bundles.
    pub(in super::super) fn with(mut self, other: &Self) -> Self {
        for block in &other.0 {
            if !self.0.contains(block) {
                self.0.push(block.clone());
            }
        }
        self
    }

    pub(in super::super) fn pem(&self) -> String {
        self.0.concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bundle_ignores_comments_order_and_duplicates() {
        let [a, b] = ["A", "B"].map(|name| format!("{BEGIN}\n{name}\n{END}\n"));
        let both = CaBundle::of(&format!("# trusted\n{a}{b}"));
        assert_eq!(both, CaBundle::of(&format!("{b}{a}")));
        assert_eq!(CaBundle::of(&a).with(&both).pem(), format!("{a}{b}"));
    }
}
