-- Powers and logarithms of numerics are exact to their last digit.

SELECT 2.0 ^ -2, power(2.0, 0.5), power(0.5, 100.5), power(-2.0, 3), power(12.3, 45.6), 0.0 ^ 0

SELECT power(1.000000000001, 1000000000000), power(-1.0, 10000000001), power(2::numeric, 100)

SELECT ln(2.0), ln(1.0), ln(1.00000001), ln(1e-40), ln(1e400), ln(2.000000000000000000000000000000)

SELECT exp(1.0), exp(-20.5), exp(100.0), exp(0.0), exp('-inf'::numeric), ln('NaN'::numeric)

SELECT log(1000.0), log(2.0, 1024.0), log(1.0001, 5.0), log10(0.3)

SELECT ln(0.0)

SELECT log(1.0, 2.0)

SELECT power(-2.0, 0.5)

SELECT power(0.0, -1)

SELECT exp(6001.0)

-- A value is not rounded before it is truncated.

SELECT div(999999999999999999999, 1000000000000000000000), div(-7.5, 2), trunc(9.9e2500::numeric, -2500) = 9e2500

-- A value just below the upper bound is in the last bucket, and the bounds may fall.

SELECT width_bucket(0, -1e100::float8, 1, 10), width_bucket(1, 0, 1, 10), width_bucket(7.5, 10, 0, 4)

SELECT width_bucket(1, 2, 2, 10)

-- The variance of nearly equal values, and of values that are not finite.

SELECT var_pop(x::float8), var_samp(x), stddev_pop(x) FROM (VALUES (100000003), (100000004), (100000006), (100000007)) AS t (x)

SELECT variance(x), stddev(x), var_pop(1) FROM (VALUES (1), (2), (4)) AS t (x)

SELECT stddev(x::float8), stddev(y::float8) FROM (VALUES ('1', 'NaN'), ('inf', '1')) AS t (x, y)

-- The scale of a product is the sum of the scales, also if a factor is 1.

SELECT 1 * 1.50, 2.50 * 1.0, 0 * 1.50;
