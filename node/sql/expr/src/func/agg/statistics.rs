//! The sums from which variances and regressions of floats follow.

use crdb_value::Result;
use crdb_value::cast::int_to_float;

use super::kind::Regression;
use crate::func::math::finite;

/// The sums of pairs, and those of the products of their deviations from the means. They follow the
/// update of Youngs and Cramer (1971), because plain sums of squares cancel for close values.
#[derive(Clone, Debug, Default)]
pub(super) struct Moments {
    pub(super) count: i64,
    sx: f64,
    sy: f64,
    pub(super) sxx: f64,
    syy: f64,
    sxy: f64,
}

impl Moments {
    pub(super) fn add(&mut self, x: f64, y: f64) -> Result<()> {
        let largest = [self.sx, self.sy, x, y].into_iter().map(f64::abs).fold(0.0, f64::max);
        self.count += 1;
        (self.sx, self.sy) = (self.sx + x, self.sy + y);
        let n = int_to_float(self.count);
        let (dx, dy, scale) = (x * n - self.sx, y * n - self.sy, 1.0 / (n * (n - 1.0)).max(1.0));
        // PostgreSQL divides for a variance, and multiplies for a regression.
        self.sxx += if self.sy == 0.0 && y == 0.0 {
            dx * dx / (n * (n - 1.0)).max(1.0)
        } else {
            dx * dx * scale
        };
        self.syy += dy * dy * scale;
        self.sxy += dx * dy * scale;
        for sum in [&mut self.sxx, &mut self.syy, &mut self.sxy] {
            *sum = if finite(*sum, largest)?.is_infinite() { f64::NAN } else { *sum };
        }
        finite(self.sx, largest).and(finite(self.sy, largest)).map(drop)
    }

    pub(super) fn statistic(&self, kind: Regression) -> Option<f64> {
        let Self { count, sx, sy, sxx, syy, sxy } = *self;
        let n = int_to_float(count);
        Some(match kind {
            Regression::Count => n,
            Regression::AverageX => sx / n,
            Regression::AverageY => sy / n,
            Regression::Sxx => sxx,
            Regression::Syy => syy,
            Regression::Sxy => sxy,
            Regression::CovariancePop => sxy / n,
            Regression::CovarianceSamp => (count > 1).then(|| sxy / (n - 1.0))?,
            _ if sxx == 0.0 => return None,
            Regression::Slope => sxy / sxx,
            Regression::Intercept => (sy - sx * sxy / sxx) / n,
            Regression::Correlation => (syy != 0.0).then(|| sxy / (sxx * syy).sqrt())?,
            Regression::R2 if syy == 0.0 => 1.0,
            Regression::R2 => sxy * sxy / (sxx * syy),
        })
    }
}
