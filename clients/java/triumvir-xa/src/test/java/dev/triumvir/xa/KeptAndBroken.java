package dev.triumvir.xa;

import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Runs a test twice: with the library, and with a {@link Mutant} that breaks a rule and must show the harm. */
@Target(ElementType.METHOD)
@Retention(RetentionPolicy.RUNTIME)
@ParameterizedTest(name = "kept: {0}")
@ValueSource(booleans = {true, false})
@ExtendWith(Mutant.Runner.class)
@interface KeptAndBroken {
    /** The name of a source file of the library, without its directory and its ending. */
    String in();

    /** Text that occurs exactly once in that file. */
    String replace();

    String with();
}
