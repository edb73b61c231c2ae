//! Turns the bytes of a user's file into text.

use encoding_rs::{Encoding, UTF_8};

/// Decodes UTF-8, or UTF-16 with a byte order mark, which Windows PowerShell writes. The text does not have the mark.
///
/// # Errors
/// Why the bytes are not text, and what to do.
pub fn decode_text(bytes: &[u8]) -> Result<String, String> {
    let (encoding, mark) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let text = encoding.decode_without_bom_handling_and_without_replacement(bytes.split_at(mark).1);
    text.map(String::from).ok_or_else(|| {
        if encoding != UTF_8 {
            return "invalid UTF-16: save the file as UTF-8".to_owned();
        }
        let offset = Encoding::utf8_valid_up_to(bytes);
        let line = bytes.iter().take(offset).filter(|byte| **byte == b'\n').count() + 1;
        format!("invalid UTF-8 at byte {offset}, in line {line}: save the file as UTF-8")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_order_mark_selects_the_encoding_and_invalid_bytes_are_rejected() {
        for bytes in [&b"\xc3\xa9"[..], b"\xef\xbb\xbf\xc3\xa9", b"\xff\xfe\xe9\0", b"\xfe\xff\0\xe9"] {
            assert_eq!(decode_text(bytes).unwrap(), "é");
        }
        assert!(decode_text(b"a\ncaf\xe9").unwrap_err().contains("at byte 5, in line 2"));
        assert!(decode_text(b"\xff\xfe\0\xd8").unwrap_err().contains("invalid UTF-16"));
    }
}
