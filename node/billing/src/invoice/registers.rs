//! Numbers in company registers, as people type them and as Peppol wants them.

/// ISO 6523 codes.
pub(super) const SIREN: &str = "0002";
pub(super) const SIRET: &str = "0009";
pub(super) const SWEDEN: &str = "0007";

struct Register {
    scheme: &'static str,
    what: &'static str,
    digits: usize,
    has_valid_check_digits: fn(&[u32]) -> bool,
}

const REGISTERS: [Register; 6] = [
    Register { scheme: SIREN, what: "SIREN", digits: 9, has_valid_check_digits: luhn },
    // The last digit of a SIRET has exceptions, but it starts with a SIREN.
    Register { scheme: SIRET, what: "SIRET", digits: 14, has_valid_check_digits: |digits| luhn(&digits[..9]) },
    Register { scheme: SWEDEN, what: "Swedish organisation number", digits: 10, has_valid_check_digits: luhn },
    Register { scheme: "0088", what: "GLN", digits: 13, has_valid_check_digits: gs1 },
    Register { scheme: "0192", what: "Norwegian organisation number", digits: 9, has_valid_check_digits: modulo_11 },
    Register { scheme: "0208", what: "Belgian enterprise number", digits: 10, has_valid_check_digits: modulo_97 },
];

/// The digits of `text`, such as `Org.nr 556036-0793`. The number of an unknown register stays as it is.
pub(super) fn number(scheme: &str, text: &str) -> Result<String, String> {
    let Some(Register { what, digits: length, has_valid_check_digits, .. }) =
        REGISTERS.iter().find(|it| it.scheme == scheme)
    else {
        return Ok(text.to_owned());
    };
    let digits: Vec<_> = text.chars().filter_map(|it| it.to_digit(10)).collect();
    if digits.len() != *length {
        return Err(format!("{text:?} is no {what}, which has {length} digits"));
    }
    if !has_valid_check_digits(&digits) {
        return Err(format!("{text:?} is no {what}, because its check digit is wrong"));
    }
    Ok(text.chars().filter(char::is_ascii_digit).collect())
}

fn luhn(digits: &[u32]) -> bool {
    let weigh = |(place, digit): (usize, &u32)| if place % 2 == 0 { *digit } else { digit * 2 % 10 + digit * 2 / 10 };
    digits.iter().rev().enumerate().map(weigh).sum::<u32>() % 10 == 0
}

fn gs1(digits: &[u32]) -> bool {
    weighted_from_the_right(digits, &[1, 3]).is_multiple_of(10)
}

fn modulo_11(digits: &[u32]) -> bool {
    weighted_from_the_right(digits, &[1, 2, 3, 4, 5, 6, 7, 2, 3]).is_multiple_of(11)
}

fn modulo_97(digits: &[u32]) -> bool {
    let value = |digits: &[u32]| digits.iter().fold(0, |sum, digit| sum * 10 + digit);
    let (body, check) = digits.split_at(digits.len() - 2);
    97 - value(body) % 97 == value(check)
}

fn weighted_from_the_right(digits: &[u32], weights: &[u32]) -> u32 {
    digits.iter().rev().zip(weights.iter().cycle()).map(|(digit, weight)| digit * weight).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_loses_its_punctuation_and_a_typo_is_found() {
        for (scheme, typed, digits) in [
            (SIREN, "RCS Rennes 123 456 782", "123456782"),
            (SIRET, "123 456 782 00010", "12345678200010"),
            (SWEDEN, "Org.nr 556677-8899", "5566778899"),
            ("0088", "5790000435968", "5790000435968"),
            ("0192", "123 456 785 MVA", "123456785"),
            ("0208", "0123.456.749", "0123456749"),
        ] {
            assert_eq!(number(scheme, typed).as_deref(), Ok(digits));
            let typo = format!("9{}", &digits[1..]);
            assert!(number(scheme, &typo).unwrap_err().contains("check digit"), "{typo}");
            assert!(number(scheme, &digits[1..]).unwrap_err().contains("digits"));
        }
        assert_eq!(number("9930", "DE-1").as_deref(), Ok("DE-1"));
    }
}
