// The JDBC driver against the node at PGHOST:PGPORT: logins, statements, and the calls of DatabaseMetaData.

import java.math.BigDecimal;
import java.sql.*;
import java.util.*;

class Client {
  static void same(Object found, Object expected) {
    if (!found.equals(expected)) throw new AssertionError(found + " instead of " + expected);
  }

  static List<String> column(ResultSet rows, String name) throws SQLException {
    var values = new ArrayList<String>();
    while (rows.next()) values.add(rows.getString(name));
    return values;
  }

  static void statements(Connection db) throws SQLException {
    db.setAutoCommit(false);
    var insert = db.prepareStatement("INSERT INTO item (id, price, at, tags) VALUES (?, ?, ?, ?)");
    for (int id = 0; id < 10; id++) {
      insert.setInt(1, id);
      insert.setBigDecimal(2, new BigDecimal("12.5"));
      insert.setTimestamp(3, new Timestamp(1704164645006L));
      insert.setArray(4, db.createArrayOf("text", new String[] {"a"}));
      insert.addBatch();
    }
    insert.executeBatch();
    db.commit();
    var select = db.prepareStatement("SELECT * FROM item");
    select.setFetchSize(3);
    // From the fifth run on, the driver names the statement and reads binary values.
    for (int run = 0; run < 7; run++) {
      same(column(select.executeQuery(), "price"), Collections.nCopies(10, "12.50"));
    }
    same(select.getMetaData().isNullable(1), ResultSetMetaData.columnNoNulls);
    same(db.createStatement().executeUpdate("UPDATE item SET name = 'b' WHERE id < 4"), 4);
    same(db.createStatement().executeUpdate("DELETE FROM item WHERE name = 'b'"), 4);
    db.setAutoCommit(true);
  }

  static void metadata(DatabaseMetaData meta) throws SQLException {
    same(column(meta.getCatalogs(), "TABLE_CAT").contains("defaultdb"), true);
    same(column(meta.getSchemas(), "TABLE_SCHEM").contains("public"), true);
    same(column(meta.getTables(null, "public", "%", new String[] {"TABLE"}), "TABLE_NAME"), List.of("item"));
    same(column(meta.getPrimaryKeys(null, "public", "item"), "COLUMN_NAME"), List.of("id"));
    same(column(meta.getIndexInfo(null, "public", "item", false, false), "COLUMN_NAME"), List.of("id"));
    same(column(meta.getBestRowIdentifier(null, "public", "item", 0, false), "COLUMN_NAME"), List.of("id"));
    same(column(meta.getImportedKeys(null, "public", "item"), "FK_NAME"), List.of());
    same(column(meta.getTypeInfo(), "TYPE_NAME").contains("jsonb"), true);
    same(column(meta.getFunctions(null, null, "lower"), "FUNCTION_NAME"), List.of("lower"));
    same(meta.getSQLKeywords().contains("returning"), true);
    same(
        column(meta.getColumns(null, "public", "item", "%"), "TYPE_NAME"),
        List.of("int8", "text", "numeric", "timestamptz", "_text", "jsonb"));
  }

  public static void main(String[] args) throws SQLException {
    var url = "jdbc:postgresql://" + System.getenv("PGHOST") + ":" + System.getenv("PGPORT") + "/defaultdb";
    url += "?sslmode=verify-full&sslrootcert=" + System.getenv("PGSSLROOTCERT");
    var bound = url + "&channelBinding=require";
    try (var db = DriverManager.getConnection(bound, System.getenv("PGUSER"), System.getenv("PGPASSWORD"))) {
      statements(db);
      metadata(db.getMetaData());
    }
    var files = System.getenv("CERTS_DIR") + "/client.root";
    var certified = url + "&sslcert=" + files + ".crt&sslkey=" + files + ".key.pk8";
    try (var db = DriverManager.getConnection(certified, "root", null)) {
      same(column(db.createStatement().executeQuery("SELECT current_user AS name"), "name"), List.of("root"));
    }
  }
}
