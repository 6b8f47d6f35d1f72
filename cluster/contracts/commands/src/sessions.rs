//! Interactive sessions in instances, over the transport's `Kind::Sessions`.
