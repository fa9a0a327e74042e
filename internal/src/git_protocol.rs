//! The packets of version 2 of git's protocol, for nodes and workers. This is no part of the HTTP API.

/// Each packet begins with its length, as four hexadecimal digits.
#[must_use]
pub fn request(command: &str, is_sha256: bool, arguments: &[String]) -> String {
    let packet = |line: &str| format!("{:04x}{line}\n", line.len() + 5);
    let format = if is_sha256 { packet("object-format=sha256") } else { String::new() };
    let arguments: String = arguments.iter().map(|argument| packet(argument)).collect();
    format!("{}{format}0001{arguments}0000", packet(&format!("command={command}")))
}

/// Splits off the first packet. It is empty at the end of an answer or section.
#[must_use]
pub fn split_packet(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let length = packet_length(*bytes.first_chunk()?)?.max(4);
    Some((bytes.get(4..length)?, &bytes[length..]))
}

/// The length includes its own digits. 0 ends an answer, and 1 ends a section.
#[must_use]
pub fn packet_length(digits: [u8; 4]) -> Option<usize> {
    digits
        .into_iter()
        .try_fold(0, |length: usize, digit| Some(length * 16 + char::from(digit).to_digit(16)? as usize))
}

/// The reason, if the packet reports an error.
#[must_use]
pub fn refusal(packet: &[u8]) -> Option<String> {
    let reason = packet.strip_prefix(b"ERR ").or_else(|| packet.strip_prefix(b"\x03"))?;
    Some(String::from_utf8_lossy(reason).trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_length_has_four_digits_and_no_sign() {
        for (digits, expected) in
            [(b"0000", Some(0)), (b"ffF0", Some(65_520)), (b"+000", None), (b"<htm", None)]
        {
            assert_eq!(packet_length(*digits), expected);
        }
    }
}
