//! Counts the lines that use Quorate, by the rule of the README.

#[test]
fn the_use_of_quorate_takes_at_most_25_lines() {
    let lines = include_str!("../main.rs").lines().map(str::trim);
    let code = lines.filter(|line| !line.starts_with("//"));
    let imports = code.clone().filter_map(|line| line.strip_prefix("use quorate"));
    let names: Vec<_> = imports.flat_map(words).chain(["config", "host"]).collect();

    // Each field of the shop is a handle.
    let is_ours = |word: &str| word.starts_with("quorate") || names.contains(&word);
    let counts = |line: &&str| line.contains("shop.") || words(line).any(is_ours);
    let counted: Vec<_> = code.filter(counts).collect();

    for line in &counted {
        let is_whole = line.matches(['(', '{']).count() == line.matches([')', '}']).count();
        assert!(is_whole, "continued in a line that may not count: {line}");
        assert!(line.matches(".await").count() <= 1, "several steps: {line}");
    }
    assert!(counted.len() <= 25, "{counted:#?}");
    let claim = format!("takes {} lines", counted.len());
    assert!(include_str!("../README.md").contains(&claim), "{counted:#?}");
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split(|it: char| !it.is_alphanumeric() && it != '_').filter(|word| !word.is_empty())
}
