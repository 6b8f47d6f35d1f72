//! Fuzzes the check of Elastic Beanstalk's source bundles, and the options and functions of their `.ebextensions`.

use breakwater_beanstalk_configuration::{Bundle, Language, Options};
use std::io::{Cursor, Write};
use zip::write::SimpleFileOptions;

/// A changed file within a zip would only fail its checksum. So an input that isn't a zip is a configuration file.
fn zipped(configuration: &[u8]) -> Vec<u8> {
    let mut writer = zip::ZipWriter::new(Cursor::new(Vec::new()));
    let options = SimpleFileOptions::default().compression_method(zip::CompressionMethod::Stored);
    writer.start_file(".ebextensions/a.config", options).expect("it is in memory");
    writer.write_all(configuration).expect("it is in memory");
    writer.finish().expect("it is in memory").into_inner()
}

/// A bundle that is accepted can be stored, and its options, if they are valid, equal themselves.
pub(crate) fn run(data: &[u8]) {
    let bundle = if data.starts_with(b"PK") { Bundle::from_bytes(data) } else { Bundle::from_bytes(&zipped(data)) };
    let Ok(bundle) = bundle else { return };
    assert_eq!(Bundle::from_json(&bundle.to_json()).map(|stored| stored.settings()), Ok(bundle.settings()));
    let Ok(options) = Options::resolve(Language::Python, &[&bundle.settings()]) else { return };
    assert_eq!((options.change_severity(&options), options.check_update(&options)), (None, Ok(())));
    let _ = (options.describe(), options.processes(), options.expand(&bundle.template().into()));
    for (_, sections) in bundle.instance_sections() {
        let _ = options.expand(&sections);
    }
}
