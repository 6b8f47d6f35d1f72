//! The Guard policy language, in which custom rules of AWS Config are written.
