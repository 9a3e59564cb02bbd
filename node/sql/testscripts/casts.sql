-- Literals and casts.

SELECT 'abc'::INT

SELECT '12'::INT + 1, 3.7::INT, '1e3'::FLOAT, 1.5::DECIMAL(3,0), 'true'::BOOL, 12345::STRING

SELECT 1e400::FLOAT

SELECT '2024-13-01'::DATE

SELECT 'NaN'::FLOAT, 'inf'::FLOAT, 1e20::FLOAT, 0.1::FLOAT + 0.2::FLOAT, 1.0::FLOAT4 / 3

SELECT 'ab' 'cd'

SELECT true::INT, 1::BOOL, b'ab', '\x6162'::BYTES, 'a'::"char"
