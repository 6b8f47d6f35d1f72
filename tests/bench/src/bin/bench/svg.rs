//! Draws the request rates as bars, in a group for each workload and number of connections.

use crate::report::Results;
use crate::server::Product;
use std::fmt::Write as _;

const BAR_HEIGHT: usize = 16;
const ROW_HEIGHT: usize = 20;
const BAR_LEFT: f64 = 340.0;
const BAR_WIDTH_MAX: f64 = 380.0;

fn colour(product: Product) -> &'static str {
    match product {
        Product::Breakwater => "#0b6e99",
        Product::Previous => "#888",
        Product::Dynalite => "#b5651d",
        Product::Etcd => "#6a7f3f",
        Product::MiniStack => "#8a5a9e",
    }
}

pub fn chart(results: &Results) -> String {
    let rows: usize = results.values().map(|servers| servers.len() + 1).sum();
    let height = 60 + rows * ROW_HEIGHT;
    let rates = results.values().flat_map(|servers| servers.values()).map(|summary| summary.per_second);
    let rate_max = rates.fold(1.0, f64::max);
    let mut out = format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" width="960" height="{height}" font-family="sans-serif" font-size="12"><rect width="960" height="{height}" fill="white"/><text x="10" y="24" font-size="16">Requests a second ({} cores, load generator included)</text>"#,
        std::thread::available_parallelism().map_or(1, usize::from)
    );
    let mut y = 44;
    for ((workload, connections), servers) in results {
        let plural = if *connections == 1 { "" } else { "s" };
        let _ =
            write!(out, r#"<text x="10" y="{}">{}, {connections} connection{plural}</text>"#, y + 13, workload.name());
        for (product, summary) in servers {
            let width = (summary.per_second / rate_max * BAR_WIDTH_MAX).max(1.0);
            let _ = write!(
                out,
                r#"<rect x="{BAR_LEFT}" y="{y}" width="{width:.0}" height="{BAR_HEIGHT}" fill="{}"/><text x="{:.0}" y="{}">{} {:.0}/s, p50 {:.2} ms</text>"#,
                colour(*product),
                BAR_LEFT + 6.0 + width,
                y + 13,
                product.name(),
                summary.per_second,
                summary.p50_us / 1_000.0
            );
            y += ROW_HEIGHT;
        }
        y += ROW_HEIGHT;
    }
    out.push_str("</svg>\n");
    out
}
