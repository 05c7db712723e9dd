package dev.triumvir.spring;

import java.lang.reflect.InvocationHandler;
import java.util.ArrayList;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.function.Predicate;

/** Puts guards in place of the sources without XA that beans hold at the start. */
final class Guards {
    private final Sources sources;
    /** One for each source, so that its holders still share it. */
    private final IdentityHashMap<Object, Object> guards = new IdentityHashMap<>();

    Guards(Sources sources) {
        this.sources = sources;
    }

    /** Returns what remains without a guard. */
    List<Object> install(Object bean, List<Object> outsiders) {
        Object root = Holdings.target(bean);
        IdentityHashMap<Object, Object> substitutes = new IdentityHashMap<>();
        outsiders.stream().filter(it -> !isUnit(it)).forEach(it -> substitutes.put(it, guard(it)));
        Predicate<Object> isBorder = it -> sources.isBean(it) || sources.needsNoGuard(it);
        List<Object> found = new ArrayList<>(isUnit(root) ? List.of(root) : List.of());
        found.addAll(Holdings.find(root, it -> substitutes.containsKey(it) || isUnit(it) || isPart(it), isBorder));

        List<Object> open = new ArrayList<>();
        List<Object> covered = new ArrayList<>(found);
        for (Object it : found) {
            if (isUnit(it)) {
                if (sources.needsNoGuard(it) || guardWithin(it)) {
                    covered.addAll(sources.outsiders(it));
                }
            } else if (!substitutes.containsKey(it)) {
                // The bean has taken it from its source before there was a guard.
                outsiders.stream()
                        .filter(source -> kind(source).isPart(it))
                        .findFirst()
                        .ifPresent(source -> substitutes.put(it, kind(source).guard(it, source)));
            }
        }
        outsiders.stream()
                .filter(it -> isUnit(it) ? !guardWithin(it) : covered.stream().noneMatch(other -> other == it))
                .forEach(open::add);
        List<Object> left = new ArrayList<>(Replacement.apply(root, substitutes, isBorder.or(this::isUnit)));
        Predicate<Object> isGuarded =
                it -> sources.kindOf(it).isPresent() && (sources.needsNoGuard(it) || guardWithin(it));
        open.removeIf(isGuarded);
        left.removeIf(isGuarded);
        if (!left.isEmpty()) {
            substitutes.keySet().removeIf(it -> left.stream().noneMatch(other -> other == it));
            open.addAll(Replacement.force(root, substitutes, isBorder.or(this::isUnit)));
        }
        return open;
    }

    /** Guards a source for one template, and leaves it as it is for its other holders. */
    boolean installFor(Object template, Object source, Predicate<Object> isBorder) {
        IdentityHashMap<Object, Object> substitutes = new IdentityHashMap<>();
        // It does not equal the source, or else Spring would give both the same connection.
        substitutes.put(source, Proxies.of(source, guarding(source), kind(source).type(), Guard.Mark.class));
        return Replacement.apply(Holdings.target(template), substitutes, isBorder).isEmpty();
    }

    /** A persistence unit's router can get a pool without XA at any time. */
    boolean guardWithin(Object source) {
        boolean isGuarded = kind(source).guardWithin(source, () -> sources.outsider(source).isPresent());
        if (isGuarded && !isUnit(source)) {
            sources.addGuarded(source);
        }
        return isGuarded;
    }

    boolean isUnit(Object object) {
        return sources.kindOf(object).filter(Sources.Kind::connectsLater).isPresent();
    }

    private boolean isPart(Object object) {
        return sources.kinds().stream().anyMatch(kind -> kind.isPart(object));
    }

    private Sources.Kind kind(Object source) {
        return sources.kindOf(source).orElseThrow();
    }

    private Object guard(Object source) {
        return guards.computeIfAbsent(source, any -> Proxies.guardOfClass(source, guarding(source)));
    }

    private InvocationHandler guarding(Object source) {
        Sources.Kind kind = kind(source);
        return (self, method, arguments) -> {
            Object result = Proxies.forward(source, method, arguments);
            boolean isItself = result == source && source.getClass().isInstance(self);
            return isItself ? self : kind.guard(result, source);
        };
    }
}
