//! The tail of the normal distribution, by the approximation that `PhiAccrual` cites.

/// Returns -log10 of the probability that an interval is longer than `silence`.
pub(super) fn phi(silence: f64, mean: f64, deviation: f64) -> f64 {
    let y = (silence - mean) / deviation;
    // The probability is 1 / (1 + odds). In this form, an overflow gives infinity and never NaN.
    let odds = (y * (1.5976 + 0.070_566 * y * y)).exp();
    (1.0 + odds).log10()
}
