package shop;

import java.sql.SQLException;
import javax.sql.DataSource;
import javax.sql.XADataSource;
import org.mariadb.jdbc.MariaDbDataSource;
import org.postgresql.xa.PGXADataSource;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.jdbc.XADataSourceWrapper;
import org.springframework.context.annotation.Bean;

/** An application with two databases. It names no transaction manager. */
@SpringBootApplication
public class Shop {
    public static void main(String[] arguments) {
        System.exit(SpringApplication.exit(SpringApplication.run(Shop.class, arguments)));
    }

    @Bean
    DataSource orders(XADataSourceWrapper wrapper, @Value("${shop.orders}") String url) throws Exception {
        return wrapper.wrapDataSource(driver(url));
    }

    @Bean
    DataSource stock(XADataSourceWrapper wrapper, @Value("${shop.stock}") String url) throws Exception {
        return wrapper.wrapDataSource(driver(url));
    }

    private static XADataSource driver(String url) throws SQLException {
        if (url.startsWith("jdbc:mariadb:")) {
            return new MariaDbDataSource(url);
        }
        PGXADataSource source = new PGXADataSource();
        source.setUrl(url);
        return source;
    }
}
