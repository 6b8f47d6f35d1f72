//! Fuzzes the parsing of Systems Manager's documents, the binding of their parameters, and their steps.

use breakwater_documents::{CONTENT_BYTES_MAX, Document, Format, Given, Stored};

/// A document that is accepted binds to steps or errors, and one in YAML is the same when it is written and read again.
pub(crate) fn run(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    for format in [Format::Json, Format::Yaml] {
        let Ok(document) = Document::parse(text, format) else { continue };
        let written = document.to_text(Format::Json);
        if format == Format::Yaml && written.len() <= CONTENT_BYTES_MAX {
            assert_eq!(Document::parse(&written, Format::Json).map(|again| again.body).as_ref(), Ok(&document.body));
        }
        let _ = (document.to_text(Format::Yaml), document.validate_command(), document.command_platforms());
        let required = document.parameters.iter().filter(|parameter| parameter.default.is_none());
        let given: Given = required.map(|parameter| (parameter.name.clone(), vec!["1".to_owned()])).collect();
        let stored: Stored = document.stored_names(&given).into_iter().map(|name| (name, "1".to_owned())).collect();
        let _ = document.bind(&given, &stored).and_then(|bound| document.command_steps(&bound, &stored));
    }
}
