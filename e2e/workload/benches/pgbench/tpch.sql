CREATE TABLE region (r_regionkey INT4 PRIMARY KEY, r_name CHAR(25) NOT NULL, r_comment VARCHAR(152));
CREATE TABLE nation (
    n_nationkey INT4 PRIMARY KEY, n_name CHAR(25) NOT NULL, n_regionkey INT4 NOT NULL,
    n_comment VARCHAR(152));
CREATE TABLE part (
    p_partkey INT4 PRIMARY KEY, p_name VARCHAR(55) NOT NULL, p_mfgr CHAR(25) NOT NULL,
    p_brand CHAR(10) NOT NULL, p_type VARCHAR(25) NOT NULL, p_size INT4 NOT NULL,
    p_container CHAR(10) NOT NULL, p_retailprice NUMERIC(15, 2) NOT NULL,
    p_comment VARCHAR(23) NOT NULL);
CREATE TABLE supplier (
    s_suppkey INT4 PRIMARY KEY, s_name CHAR(25) NOT NULL, s_address VARCHAR(40) NOT NULL,
    s_nationkey INT4 NOT NULL, s_phone CHAR(15) NOT NULL, s_acctbal NUMERIC(15, 2) NOT NULL,
    s_comment VARCHAR(101) NOT NULL);
CREATE TABLE partsupp (
    ps_partkey INT4, ps_suppkey INT4, ps_availqty INT4 NOT NULL,
    ps_supplycost NUMERIC(15, 2) NOT NULL, ps_comment VARCHAR(199) NOT NULL,
    PRIMARY KEY (ps_partkey, ps_suppkey));
CREATE TABLE customer (
    c_custkey INT4 PRIMARY KEY, c_name VARCHAR(25) NOT NULL, c_address VARCHAR(40) NOT NULL,
    c_nationkey INT4 NOT NULL, c_phone CHAR(15) NOT NULL, c_acctbal NUMERIC(15, 2) NOT NULL,
    c_mktsegment CHAR(10) NOT NULL, c_comment VARCHAR(117) NOT NULL);
CREATE TABLE orders (
    o_orderkey INT4 PRIMARY KEY, o_custkey INT4 NOT NULL, o_orderstatus CHAR(1) NOT NULL,
    o_totalprice NUMERIC(15, 2) NOT NULL, o_orderdate DATE NOT NULL,
    o_orderpriority CHAR(15) NOT NULL, o_clerk CHAR(15) NOT NULL, o_shippriority INT4 NOT NULL,
    o_comment VARCHAR(79) NOT NULL);
CREATE TABLE lineitem (
    l_orderkey INT4, l_partkey INT4 NOT NULL, l_suppkey INT4 NOT NULL, l_linenumber INT4,
    l_quantity NUMERIC(15, 2) NOT NULL, l_extendedprice NUMERIC(15, 2) NOT NULL,
    l_discount NUMERIC(15, 2) NOT NULL, l_tax NUMERIC(15, 2) NOT NULL,
    l_returnflag CHAR(1) NOT NULL, l_linestatus CHAR(1) NOT NULL, l_shipdate DATE NOT NULL,
    l_commitdate DATE NOT NULL, l_receiptdate DATE NOT NULL, l_shipinstruct CHAR(25) NOT NULL,
    l_shipmode CHAR(10) NOT NULL, l_comment VARCHAR(44) NOT NULL,
    PRIMARY KEY (l_orderkey, l_linenumber));
CREATE INDEX ON supplier (s_nationkey);
CREATE INDEX ON partsupp (ps_suppkey);
CREATE INDEX ON customer (c_nationkey);
CREATE INDEX ON orders (o_custkey);
CREATE INDEX ON lineitem (l_partkey, l_suppkey);
CREATE INDEX ON lineitem (l_suppkey)
