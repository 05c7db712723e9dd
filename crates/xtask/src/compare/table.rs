//! Prints the results of a comparison.

/// The heading of a column, and its number of decimals.
pub(super) type Column = (&'static str, usize);

/// Prints a row for each pair of runs, and one with the medians for each number of clients. `measure` gets the number
/// of clients, and whether the order of the runs must be reversed.
pub(super) fn print<const N: usize>(
    columns: [Column; N],
    clients: &[u32],
    pairs: u32,
    mut measure: impl FnMut(u32, bool) -> anyhow::Result<[f64; N]>,
) -> anyhow::Result<()> {
    let headings = columns.map(|(heading, _)| heading);
    println!("clients    pair  {}", headings.join("  "));
    for &clients in clients {
        let print_row = |pair: &str, row: [f64; N]| {
            let cells = columns.iter().zip(row).map(|((heading, decimals), value)| {
                format!("  {value:width$.decimals$}", width = heading.len())
            });
            println!("{clients:7}  {pair:>6}{}", cells.collect::<String>());
        };
        let mut rows = Vec::new();
        for pair in 1..=pairs {
            let row = measure(clients, pair.is_multiple_of(2))?;
            print_row(&pair.to_string(), row);
            rows.push(row);
        }
        let of_column = |at: usize| median(rows.iter().map(|row| row[at]).collect());
        print_row("median", std::array::from_fn(of_column));
    }
    Ok(())
}

/// Runs both, the second one first if `reversed`.
pub(super) fn in_turn<A, B>(
    reversed: bool,
    first: impl FnOnce() -> anyhow::Result<A>,
    second: impl FnOnce() -> anyhow::Result<B>,
) -> anyhow::Result<(A, B)> {
    if reversed {
        let second = second()?;
        return Ok((first()?, second));
    }
    Ok((first()?, second()?))
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    f64::midpoint(values[(values.len() - 1) / 2], values[values.len() / 2])
}
