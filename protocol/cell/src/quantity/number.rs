//! Exact decimal numbers. An error here is only a cause, to which the caller adds the value and the fix.

pub(super) const TOO_LARGE: &str = "the number is too large or has too many digits";

/// The value `digits / scale`, where `scale` is a power of ten.
#[derive(Clone, Copy)]
pub(super) struct Decimal {
    digits: u128,
    scale: u128,
}

impl Decimal {
    /// Splits `text` into a leading number and the rest, dropping any space between them.
    pub(super) fn split(text: &str) -> Result<(Self, &str), String> {
        if text.starts_with(['-', '−']) {
            return Err("it cannot be negative".into());
        }
        let text = text.strip_prefix('+').unwrap_or(text);
        let end = text.find(|c| !matches!(c, '0'..='9' | '.' | ',')).unwrap_or(text.len());
        let (number, rest) = (&text[..end], text[end..].trim_start());
        if !number.contains(|c: char| c.is_ascii_digit()) {
            return Err("expected a number".into());
        }
        let (whole, fraction) = number.split_once(['.', ',']).unwrap_or((number, ""));
        if fraction.contains(['.', ',']) || rest.starts_with(|c| matches!(c, '0'..='9' | '_' | '\'')) {
            return Err("thousands separators are not supported".into());
        }
        if number.contains(',') && fraction.len() == 3 && whole != "0" {
            return Err("the comma could be a decimal point or a thousands separator".into());
        }
        let digits = format!("{whole}{fraction}").parse().map_err(|_| TOO_LARGE)?;
        let scale = fraction.bytes().try_fold(1_u128, |scale, _| scale.checked_mul(10)).ok_or(TOO_LARGE)?;
        Ok((Self { digits, scale }, rest))
    }

    /// The number of decimal places as typed, including trailing zeros.
    pub(super) fn places(self) -> u32 {
        self.scale.ilog10()
    }

    /// Multiplies by `unit`, rounding down.
    pub(super) fn times(self, unit: u64) -> Result<u64, String> {
        let product = self.digits.checked_mul(unit.into()).ok_or(TOO_LARGE)?;
        u64::try_from(product / self.scale).map_err(|_| TOO_LARGE.into())
    }

    /// Multiplies by `unit`, rejecting a result that is not a whole number of `step`.
    pub(super) fn times_exactly(self, unit: u64, step: &str) -> Result<u64, String> {
        let product = self.times(unit)?;
        if u128::from(product) * self.scale != self.digits * u128::from(unit) {
            return Err(format!("the smallest step is {step}"));
        }
        Ok(product)
    }
}
