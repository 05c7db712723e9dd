package dev.triumvir.quarkus.app;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;

/** A row that Hibernate writes only when the transaction commits. */
@Entity(name = "attempts")
public class Attempt {
    @Id
    public String attempt;
}
