package dev.triumvir.spring;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;
import jakarta.persistence.Table;

@Entity
@Table(name = "orders")
class Order {
    @Id
    int id;

    Order() {}

    Order(int id) {
        this.id = id;
    }
}
