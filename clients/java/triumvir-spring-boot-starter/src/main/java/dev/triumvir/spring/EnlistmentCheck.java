package dev.triumvir.spring;

import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.util.function.ThrowingFunction;

/** Stops the start if the work of a bean would silently stay outside the transaction. No listener runs before. */
final class EnlistmentCheck implements SmartInitializingSingleton {
    /** Boot creates it beside the XA factory, for those who ask for it by name. */
    private static final String NON_XA_FACTORY_OF_BOOT = "nonXaJmsConnectionFactory";

    private final ListableBeanFactory beans;
    private final List<Rule<?>> rules;
    private final List<String> allowed;

    /** Tells whether a bean of this type participates, and what to do if not. */
    record Rule<T>(Class<T> type, ThrowingFunction<T, Boolean> participates, String advice) {}

    EnlistmentCheck(ListableBeanFactory beans, List<Rule<?>> rules, List<String> allowed) {
        this.beans = beans;
        this.rules = rules;
        this.allowed = allowed;
    }

    @Override
    public void afterSingletonsInstantiated() {
        List<String> names = new ArrayList<>();
        StringBuilder advice = new StringBuilder();
        for (Rule<?> rule : rules) {
            outsiders(rule).forEach(name -> {
                names.add(name);
                advice.append(name).append(": ").append(rule.advice()).append('\n');
            });
        }
        if (!names.isEmpty()) {
            throw new SetupException(
                    "These beans would work outside the distributed transaction: " + String.join(", ", names) + ".",
                    advice + "If that is intended, list the bean in triumvir.non-xa-beans.");
        }
    }

    private <T> Stream<String> outsiders(Rule<T> rule) {
        return Stream.of(beans.getBeanNamesForType(rule.type(), false, true))
                .filter(name -> !name.equals(NON_XA_FACTORY_OF_BOOT) && !allowed.contains(name))
                // A @Bean method may return null.
                .filter(name -> rule.type().isInstance(beans.getBean(name)))
                .filter(name -> !rule.participates().apply(beans.getBean(name, rule.type())));
    }
}
