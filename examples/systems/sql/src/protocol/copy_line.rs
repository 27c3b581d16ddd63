//! Writes the text and CSV formats of `COPY`.

use crate::plan::Field;
use crate::sql::CopyFormat;
use crate::value::Value;

/// Returns the line with the values of `row` for which there are `fields`.
pub(crate) fn copy_line(row: &[Value], fields: &[Field], format: &CopyFormat) -> Vec<u8> {
    let mut line = Vec::new();
    for (index, (value, field)) in row.iter().zip(fields).enumerate() {
        if index > 0 {
            line.push(format.delimiter);
        }
        let text = value.to_text(field.data_type);
        if value.is_null() {
            line.extend(format.null.as_bytes());
        } else if !format.is_csv {
            put_escaped(&mut line, &text, format.delimiter);
        } else if needs_quotes(&text, format) || (fields.len() == 1 && text == "\\.") {
            line.extend(format!("\"{}\"", text.replace('"', "\"\"")).as_bytes());
        } else {
            line.extend(text.as_bytes());
        }
    }
    line.push(b'\n');
    line
}

fn needs_quotes(text: &str, format: &CopyFormat) -> bool {
    text == format.null || text.contains(['"', '\r', '\n', format.delimiter.into()])
}

fn put_escaped(line: &mut Vec<u8>, text: &str, delimiter: u8) {
    for byte in text.bytes() {
        match byte {
            // The control characters from backspace to carriage return have letters.
            8..=13 => line.extend([b'\\', b"btnvfr"[usize::from(byte - 8)]]),
            _ if byte == b'\\' || byte == delimiter => line.extend([b'\\', byte]),
            _ => line.push(byte),
        }
    }
}
