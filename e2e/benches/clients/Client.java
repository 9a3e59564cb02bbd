import com.zaxxer.hikari.HikariConfig;
import com.zaxxer.hikari.HikariDataSource;
import java.sql.SQLException;
import java.util.Objects;
import java.util.Scanner;
import java.util.concurrent.Executors;

/** HikariCP with its defaults. main.rs describes the protocol. */
public class Client {
    public static void main(String[] args) {
        System.setProperty("slf4j.internal.verbosity", "ERROR");
        var config = new HikariConfig();
        config.setJdbcUrl("jdbc:postgresql://" + args[0] + "/defaultdb?user=root&sslmode=disable");
        config.setMaximumPoolSize(Integer.parseInt(args[1]));
        var pool = new HikariDataSource(config);
        var threads = Executors.newFixedThreadPool(config.getMaximumPoolSize());
        System.out.println("ready");
        new Scanner(System.in).forEachRemaining(request ->
            threads.execute(() -> System.out.println(request + " " + run(pool, args[2]))));
        threads.shutdown();
    }

    static String run(HikariDataSource pool, String sql) {
        try (var connection = pool.getConnection(); var statement = connection.createStatement()) {
            statement.execute(sql);
            return "ok";
        } catch (SQLException error) {
            return Objects.toString(error.getSQLState(), error.getClass().getSimpleName());
        }
    }
}
