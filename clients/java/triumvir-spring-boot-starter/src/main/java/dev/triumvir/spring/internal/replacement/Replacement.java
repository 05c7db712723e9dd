package dev.triumvir.spring.internal.replacement;

import dev.triumvir.spring.internal.guard.Holdings;
import java.lang.reflect.Constructor;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Predicate;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;

/** Replaces objects wherever {@link Holdings} finds them. A holder that cannot change is replaced by a copy. */
@SuppressWarnings("ReferenceEquality") // Objects are replaced by identity, whatever their equals says.
final class Replacement {
    private static final Log LOG = LogFactory.getLog(Replacement.class);

    private final Object root;
    private final IdentityHashMap<Object, Object> substitutes;
    private final boolean setsConstants;

    private Replacement(Object root, IdentityHashMap<Object, Object> substitutes, boolean setsConstants) {
        this.setsConstants = setsConstants;
        this.root = root;
        this.substitutes = new IdentityHashMap<>(substitutes);
        this.substitutes.entrySet().removeIf(it -> it.getKey() == it.getValue());
    }

    /** Returns the keys of {@code substitutes} that {@code root} still holds afterwards. */
    static List<Object> apply(Object root, IdentityHashMap<Object, Object> substitutes, Predicate<Object> isBorder) {
        return new Replacement(root, substitutes, false).run(isBorder);
    }

    /** The same as a last resort, also in {@code static final} fields. */
    static List<Object> force(Object root, IdentityHashMap<Object, Object> substitutes, Predicate<Object> isBorder) {
        return new Replacement(root, substitutes, true).run(isBorder);
    }

    private List<Object> run(Predicate<Object> isBorder) {
        Predicate<Object> isOld = new IdentityHashMap<>(substitutes)::containsKey;
        // A view needs no copy once its collection has changed, and a copy can have holders at several depths.
        for (boolean mayCopy : List.of(false, true, true)) {
            List<Object> holders = Holdings.holders(root, isBorder.or(isOld).or(substitutes::containsKey));
            holders.forEach(this::keepWhatIsNamedByItsClass);
            Collections.reverse(holders);
            holders.forEach(holder -> visit(holder, mayCopy));
        }
        return Holdings.find(root, isOld, isBorder);
    }

    /** A collection would take a substitute of another class, and fail when it is read. */
    private void keepWhatIsNamedByItsClass(Object holder) {
        for (Field field : Holdings.fields(holder, holder == root)) {
            String type = field.getGenericType().getTypeName();
            if (type.contains("<")) {
                substitutes.entrySet().removeIf(it -> !it.getKey().getClass().isInstance(it.getValue())
                        && type.contains(it.getKey().getClass().getName()));
            }
        }
    }

    private void visit(Object holder, boolean mayCopy) {
        if (!holdsOld(holder)) {
            return;
        }
        for (Field field : Holdings.fields(holder, holder == root)) {
            Object old = Holdings.read(field, holder);
            if (substitutes.containsKey(old)) {
                attempt(() -> set(field, holder, substitutes.get(old)));
            }
        }
        attempt(() -> changeElements(holder));
        if (mayCopy && holder != root && holdsOld(holder)) {
            attempt(() -> copy(holder).ifPresent(copy -> substitutes.put(holder, copy)));
        }
    }

    private void set(Field field, Object holder, Object value) throws ReflectiveOperationException {
        if (setsConstants && Modifier.isStatic(field.getModifiers())) {
            Constants.set(field, value);
        } else {
            field.set(holder, value);
        }
    }

    private boolean holdsOld(Object holder) {
        return Holdings.contents(holder, holder == root).stream().anyMatch(substitutes::containsKey);
    }

    private Object substitute(Object object) {
        return substitutes.getOrDefault(object, object);
    }

    @SuppressWarnings("unchecked")
    private void changeElements(Object holder) {
        if (holder instanceof Object[] array) {
            for (int i = 0; i < array.length; i++) {
                array[i] = substitute(array[i]);
            }
        }
        if (!Holdings.isPlainContainer(holder)) {
            return;
        }
        if (holder instanceof Map<?, ?> map) {
            ((Map<Object, Object>) map).replaceAll((key, value) -> substitute(value));
        } else if (holder instanceof List<?> list) {
            ((List<Object>) list).replaceAll(this::substitute);
        } else if (holder instanceof Collection<?> collection) {
            List<Object> elements = collection.stream().map(this::substitute).toList();
            collection.clear();
            ((Collection<Object>) collection).addAll(elements);
        } else if (holder instanceof AtomicReference<?> reference) {
            ((AtomicReference<Object>) reference).updateAndGet(this::substitute);
        }
    }

    private Optional<Object> copy(Object holder) throws ReflectiveOperationException {
        if (holder.getClass().isRecord() || holder.getClass().isHidden()) {
            return Optional.of(construct(holder));
        }
        if (!Holdings.isPlainContainer(holder)) {
            return Optional.empty();
        }
        if (holder instanceof Map<?, ?> map) {
            Map<Object, Object> copy = new LinkedHashMap<>(map);
            changeElements(copy);
            return Optional.of(Collections.unmodifiableMap(copy));
        }
        if (holder instanceof Collection<?> collection) {
            List<Object> copy = collection.stream().map(this::substitute).toList();
            return Optional.of(holder instanceof Set ? Collections.unmodifiableSet(new LinkedHashSet<>(copy)) : copy);
        }
        return holder instanceof Optional<?> optional ? Optional.of(optional.map(this::substitute)) : Optional.empty();
    }

    /** The constructor of a record or of a lambda takes its fields. */
    private Object construct(Object holder) throws ReflectiveOperationException {
        List<Class<?>> types = new ArrayList<>();
        List<Object> values = new ArrayList<>();
        for (Field field : holder.getClass().getDeclaredFields()) {
            if (!Modifier.isStatic(field.getModifiers())) {
                field.setAccessible(true);
                types.add(field.getType());
                values.add(substitute(field.get(holder)));
            }
        }
        Constructor<?> constructor = holder.getClass().getDeclaredConstructor(types.toArray(Class<?>[]::new));
        constructor.setAccessible(true);
        return constructor.newInstance(values.toArray());
    }

    private interface Change {
        void run() throws ReflectiveOperationException;
    }

    private static void attempt(Change change) {
        try {
            change.run();
        } catch (ReflectiveOperationException | RuntimeException e) {
            LOG.trace("A holder cannot change in this way", e);
        }
    }
}
