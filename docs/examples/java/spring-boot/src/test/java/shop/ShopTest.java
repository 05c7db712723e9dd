package shop;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import dev.triumvir.junit.TestServer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;

@SpringBootTest({
    "spring.datasource.url=jdbc:h2:mem:orders",
    "triumvir.datasources.stock.url=jdbc:h2:mem:stock",
    "triumvir.tls="
})
@DirtiesContext // The application ends with its server.
class ShopTest {
    @RegisterExtension
    static final TestServer server = TestServer.builder().build();

    @DynamicPropertySource
    static void properties(DynamicPropertyRegistry properties) {
        properties.add("triumvir.replicas", server::replicas);
    }

    @Test
    void theLastBookIsSoldOnce(
            @Autowired Shop shop, @Autowired JdbcTemplate orders, @Qualifier("stock") JdbcTemplate stock) {
        orders.execute("create table placed_orders (number int, item text)");
        stock.execute("create table items as select 'book' as name, 1 as in_stock");

        shop.placeOrder(1, "book");
        assertThatThrownBy(() -> shop.placeOrder(2, "book")).hasMessage("book is out of stock");

        assertThat(orders.queryForList("select number from placed_orders", Integer.class))
                .containsExactly(1);
    }
}
