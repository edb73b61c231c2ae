//! The parser of numbers with a unit. Options accept all of its spellings. Manifests and Kubernetes accept fewer.

/// A text that is split into its number and its unit, such as `1.5GiB`. The parts can be invalid.
#[derive(Clone, Copy, Debug)]
pub struct Quantity<'a> {
    whole: &'a str,
    /// The digits after the point, if there is one.
    fraction: Option<&'a str>,
    /// Everything after the number, also spaces.
    pub unit: &'a str,
}

impl<'a> Quantity<'a> {
    /// Splits a text.
    pub fn of(text: &'a str) -> Self {
        let (number, unit) =
            text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
        let (whole, fraction) =
            number.split_once('.').map_or((number, None), |(whole, rest)| (whole, Some(rest)));
        Self { whole, fraction, unit }
    }

    /// The bytes, rounded up. The unit can have any letter case, or be an exponent. `m` is not a unit of bytes.
    pub fn option_bytes(self) -> Option<u64> {
        let (value, divisor) = self.ratio()?;
        // Without a unit, "1.000" might mean a thousand.
        let is_clear = self.unit != "m" && (divisor == 1 || self.factor()? > 1);
        u64::try_from(value.div_ceil(divisor)).ok().filter(|_| is_clear)
    }

    /// The bytes, rounded down, if the text matches [`crate::size::PATTERN`].
    pub(crate) fn manifest_bytes(self) -> Option<u64> {
        let unit = self.unit.strip_prefix(' ').filter(|unit| !unit.is_empty()).unwrap_or(self.unit);
        let is_known = unit == "KB" || UNITS.contains(&unit.strip_suffix('B').unwrap_or(unit));
        let (value, divisor) =
            self.ratio().filter(|_| is_known && self.has_digits(13) && self.fraction != Some(""))?;
        Some(u64::try_from(value / divisor).unwrap_or(u64::MAX))
    }

    /// The bytes of a quantity that Kubernetes has validated, rounded down.
    pub fn kubernetes_bytes(self) -> Option<u64> {
        let (value, divisor) = self.ratio()?;
        u64::try_from(value / divisor).ok()
    }

    /// The thousandths of a quantity of Kubernetes. `None` for other text, exponents and finer quantities.
    pub fn thousandths(self) -> Option<u128> {
        let is_known = UNITS.contains(&self.unit) || ["m", "P", "Pi", "E", "Ei"].contains(&self.unit);
        let (value, divisor) = self.ratio().filter(|_| is_known && self.has_digits(15))?;
        Some(value.checked_mul(1_000).filter(|value| value.is_multiple_of(divisor))? / divisor)
    }

    fn has_digits(self, whole_max: usize) -> bool {
        (1..=whole_max).contains(&self.whole.len()) && self.fraction.is_none_or(|digits| digits.len() <= 3)
    }

    /// The exact value, as a dividend and a divisor.
    fn ratio(self) -> Option<(u128, u128)> {
        let fraction = self.fraction.unwrap_or_default();
        let digits: u128 = format!("{}{fraction}", self.whole).parse().ok()?;
        let (factor, places) = if self.unit == "m" { (1, 3) } else { (self.factor()?, 0) };
        Some((digits.checked_mul(factor)?, 10_u128.checked_pow((fraction.len() + places).try_into().ok()?)?))
    }

    fn factor(self) -> Option<u128> {
        let unit = self.unit.trim_start().to_ascii_lowercase();
        if let Some(exponent) = unit.strip_prefix('e').and_then(|exponent| exponent.parse().ok()) {
            return 10_u128.checked_pow(exponent);
        }
        let unit = unit.strip_suffix('b').unwrap_or(&unit);
        let (prefix, base): (_, u128) =
            unit.strip_suffix('i').filter(|it| !it.is_empty()).map_or((unit, 1_000), |it| (it, 1_024));
        let (power, _) = (0..).zip(["", "k", "m", "g", "t", "p", "e"]).find(|(_, known)| *known == prefix)?;
        Some(base.pow(power))
    }
}

/// The units that manifests and Kubernetes share, smallest first.
const UNITS: [&str; 9] = ["", "k", "Ki", "M", "Mi", "G", "Gi", "T", "Ti"];

/// A number of bytes with the largest unit that gives an integer.
pub(crate) fn shown(bytes: u128) -> String {
    let with = |unit| {
        let factor =
            Quantity::of(unit).factor().filter(|factor| bytes > 0 && bytes.is_multiple_of(*factor))?;
        Some(format!("{}{unit}", bytes / factor))
    };
    UNITS.into_iter().rev().find_map(with).unwrap_or_else(|| bytes.to_string())
}
