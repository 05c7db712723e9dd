package dev.triumvir.spring.internal.guard;

import dev.triumvir.spring.internal.support.Narayana;
import dev.triumvir.spring.internal.support.SetupException;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Stream;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.beans.factory.config.ConfigurableListableBeanFactory;
import org.springframework.transaction.jta.JtaTransactionManager;
import org.springframework.util.function.ThrowingFunction;

/** Stops the start if the work of a bean would silently stay outside the transaction. No listener runs before. */
public final class EnlistmentCheck implements SmartInitializingSingleton {
    private static final String HOW_TO_LIST = "If a bean is meant to commit on its own, even when the transaction "
            + "rolls back, or if it only reads, list its name in triumvir.non-xa-beans. Declare a listed data source "
            + "or connection factory with @Bean(defaultCandidate = false), and inject it with @Qualifier.";

    private final ConfigurableListableBeanFactory beans;
    private final List<Rule<?>> rules;
    private final Sources sources;

    /** Tells whether a bean of this type participates, and what to do if not. */
    public record Rule<T>(Class<T> type, ThrowingFunction<T, Boolean> participates, String advice) {}

    public EnlistmentCheck(ConfigurableListableBeanFactory beans, List<Rule<?>> rules, Sources sources) {
        this.beans = beans;
        this.rules = rules;
        this.sources = sources;
    }

    @Override
    public void afterSingletonsInstantiated() {
        Map<String, String> advice = new LinkedHashMap<>();
        // This creates the lazy ones.
        List<String> sourceBeans =
                sources.kinds().stream().flatMap(kind -> unlisted(kind.type())).toList();
        sources.refresh();
        for (String name : sourceBeans) {
            adviceForSource(beans.getBean(name)).ifPresent(text -> advice.put(name, text));
        }
        DefaultBeanCheck defaults = new DefaultBeanCheck(beans, sources);
        if (advice.isEmpty()) {
            // The rules would name Boot's own beans, which only suffer from such a mistake.
            defaults.run();
        }
        for (Rule<?> rule : rules) {
            breakers(rule).filter(name -> advice.isEmpty() || !defaults.isOfBoot(name)).toList()
                    .forEach(name -> advice.merge(name, rule.advice(), (first, second) -> first + " " + second));
        }
        if (advice.isEmpty()) {
            // The checks above may have created lazy beans.
            sources.refresh();
            for (String name : beans.getSingletonNames()) {
                if (!sources.isListed(name)) {
                    Object bean = sourceBeans.contains(name) ? beans.getBean(name) : beans.getSingleton(name);
                    heldOutsider(bean).ifPresentOrElse(it -> advice.put(name, adviceForHolder(it)), () -> guard(bean));
                }
            }
        }
        if (!advice.isEmpty()) {
            StringBuilder action = new StringBuilder();
            advice.forEach((name, text) -> action.append(name + ": " + text + "\n"));
            throw new SetupException(
                    "These beans would work outside the distributed transaction: " + String.join(", ", advice.keySet())
                            + ".",
                    action + HOW_TO_LIST);
        }
        watchTransactions();
    }

    private Optional<String> adviceForSource(Object source) {
        return sources.kindOf(source)
                .filter(kind -> !kind.isWrapped(source) && !kind.leadsToXa(source))
                .filter(kind -> sources.usesListed(source) || !sources.outsiders(source).isEmpty())
                .map(Sources.Kind::advice);
    }

    private String adviceForHolder(Object outsider) {
        return "It holds a " + outsider.getClass().getName() + " without XA. "
                + sources.kindOf(outsider).orElseThrow().advice();
    }

    /** The router of a persistence unit can get a pool without XA at any time. */
    private void guard(Object bean) {
        if (sources.isUnit(bean) && !sources.needsNoGuard(bean)) {
            sources.guardUnit(bean);
        }
    }

    /** An outsider that is a bean is named itself, so that nobody lists the beans that merely get it. */
    @SuppressWarnings("ReferenceEquality") // An object that only equals the bean is not the bean.
    private Optional<Object> heldOutsider(Object bean) {
        if (bean == null || sources.kindOf(bean).filter(kind -> kind.isWrapped(bean)).isPresent()) {
            return Optional.empty();
        }
        boolean writes = sources.kindOf(bean).isPresent() || DefaultBeanCheck.isShared(bean);
        return sources.ownOutsiders(bean).stream()
                .filter(it -> it == Holdings.target(bean)
                        || (sources.kindOf(it).orElseThrow().isWrapped(it) ? writes : !sources.isBean(it)))
                .findFirst();
    }

    private <T> Stream<String> breakers(Rule<T> rule) {
        return unlisted(rule.type()).filter(name -> !rule.participates().apply(beans.getBean(name, rule.type())));
    }

    private Stream<String> unlisted(Class<?> type) {
        return Stream.of(beans.getBeanNamesForType(type, false, true))
                .filter(name -> !sources.isListed(name))
                // A @Bean method may return null.
                .filter(name -> type.isInstance(beans.getBean(name)));
    }

    private void watchTransactions() {
        List<JtaTransactionManager> managers = beans.getBeansOfType(JtaTransactionManager.class).values().stream()
                .filter(Narayana::isBehind)
                .toList();
        if (managers.isEmpty()) {
            throw new SetupException(
                    "The bean transactionManager replaces the starter's, so no transaction would be distributed.",
                    "Remove it, or give it another name, also in triumvir.non-xa-beans.");
        }
        for (JtaTransactionManager manager : managers) {
            // A commit always ends the JTA transaction. With true, Spring reports an unknown outcome as a rollback.
            manager.setRollbackOnCommitFailure(false);
            BindingCheck.install(manager, sources);
        }
    }
}
