//! The text of a file that somebody wrote in an editor.

use std::borrow::Cow;

/// A file has 2 or 4 bytes a character.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the file is encoded in {encoding} but must be UTF-8: save it as UTF-8, or convert it with iconv -f {encoding} -t \
     UTF-8"
)]
pub struct EncodingError {
    encoding: &'static str,
}

/// Decodes UTF-8, with or without a byte order mark, and what is no UTF-8 as ISO-8859-1.
///
/// # Errors
/// The file is UTF-16 or UTF-32. Java reads such a file as other text, so it would not work with Apache Kafka either.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, EncodingError> {
    if let Some(encoding) = wide_encoding(bytes) {
        return Err(EncodingError { encoding });
    }
    Ok(match std::str::from_utf8(bytes) {
        Ok(text) => text.strip_prefix('\u{feff}').unwrap_or(text).into(),
        Err(_) => bytes.iter().map(|byte| char::from(*byte)).collect::<String>().into(),
    })
}

/// The name of an encoding with 2 or 4 bytes a character, by its byte order mark or by where its zero bytes are.
fn wide_encoding(bytes: &[u8]) -> Option<&'static str> {
    match bytes {
        [0xFF, 0xFE, 0, 0, ..] | [0, 0, 0xFE, 0xFF, ..] => return Some("UTF-32"),
        [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..] => return Some("UTF-16"),
        _ => {}
    }
    // The high bytes of ASCII are zero, and no low byte is. Keys are ASCII, whatever the language of comments.
    let zeros = |parity: usize| bytes.iter().skip(parity).step_by(2).filter(|byte| **byte == 0).count();
    let many = bytes.len().div_ceil(8);
    match (zeros(0), zeros(1)) {
        (0, high) if high > 0 && high >= many => Some("UTF-16LE"),
        (high, 0) if high > 0 && high >= many => Some("UTF-16BE"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# Schl\u{fc}ssel \u{43a}\u{43b}\u{44e}\u{447}\na=1\n";

    fn utf16(mark: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        format!("{mark}{TEXT}").encode_utf16().flat_map(to_bytes).collect()
    }

    #[test]
    fn utf8_is_read_with_and_without_its_mark_and_other_bytes_as_latin1() {
        assert_eq!(decode(TEXT.as_bytes()).unwrap(), TEXT);
        assert_eq!(decode(format!("\u{feff}{TEXT}").as_bytes()).unwrap(), TEXT);
        assert_eq!(decode(b"a=\xe9").unwrap(), "a=\u{e9}");
        assert_eq!(decode(b"").unwrap(), "");
    }

    #[test]
    fn utf16_is_refused_by_name_with_and_without_its_mark() {
        for (bytes, name) in [
            (utf16("\u{feff}", u16::to_le_bytes), "UTF-16"),
            (utf16("\u{feff}", u16::to_be_bytes), "UTF-16"),
            (utf16("", u16::to_le_bytes), "UTF-16LE"),
            (utf16("", u16::to_be_bytes), "UTF-16BE"),
            (b"\xff\xfe\0\0a\0\0\0".to_vec(), "UTF-32"),
            (b"{\0}\0".to_vec(), "UTF-16LE"),
        ] {
            let told = decode(&bytes).unwrap_err().to_string();
            assert!(told.contains(&format!("in {name} ")) && told.contains(&format!("-f {name} ")), "{told}");
        }
    }

    #[test]
    fn a_few_zero_bytes_make_no_utf16() {
        for bytes in [&b"num.partitions=3\n\0\0\0\0\0\0\0\0"[..], b"num.partitions=3\n\0", b"\0\0\0\0"] {
            assert!(decode(bytes).is_ok(), "{bytes:?}");
        }
    }
}
