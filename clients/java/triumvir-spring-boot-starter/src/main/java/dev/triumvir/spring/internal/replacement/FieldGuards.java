package dev.triumvir.spring.internal.replacement;

import dev.triumvir.spring.internal.guard.Guard;
import dev.triumvir.spring.internal.guard.GuardProxies;
import dev.triumvir.spring.internal.guard.HeldSources;
import dev.triumvir.spring.internal.guard.Holdings;
import dev.triumvir.spring.internal.guard.Sources;
import dev.triumvir.xa.internal.support.Proxies;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.function.Predicate;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.cglib.proxy.Enhancer;
import org.springframework.cglib.proxy.Factory;
import org.springframework.cglib.proxy.MethodInterceptor;
import org.springframework.objenesis.SpringObjenesis;

/** Puts guards in place of the sources without XA that beans hold at the start. */
public final class FieldGuards implements HeldSources {
    private static final Log LOG = LogFactory.getLog(FieldGuards.class);

    private final Sources sources;
    /** One for each source, so that its holders still share it. */
    private final IdentityHashMap<Object, Object> guards = new IdentityHashMap<>();

    public FieldGuards(Sources sources) {
        this.sources = sources;
    }

    @Override
    @SuppressWarnings("ReferenceEquality") // Two objects that are equal are still two objects to guard.
    public List<Object> install(Object bean, List<Object> outsiders) {
        Object root = Holdings.target(bean);
        IdentityHashMap<Object, Object> substitutes = new IdentityHashMap<>();
        outsiders.stream().filter(it -> !sources.isUnit(it)).forEach(it -> substitutes.put(it, guard(it)));
        Predicate<Object> isBorder = it -> sources.isBean(it) || sources.needsNoGuard(it);
        List<Object> found = new ArrayList<>(sources.isUnit(root) ? List.of(root) : List.of());
        Predicate<Object> isWanted = it -> substitutes.containsKey(it) || sources.isUnit(it) || isPart(it);
        found.addAll(Holdings.find(root, isWanted, isBorder));

        List<Object> open = new ArrayList<>();
        List<Object> covered = new ArrayList<>(found);
        for (Object it : found) {
            if (sources.isUnit(it)) {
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
                .filter(it -> sources.isUnit(it) ? !guardWithin(it) : covered.stream().noneMatch(other -> other == it))
                .forEach(open::add);
        List<Object> left = new ArrayList<>(Replacement.apply(root, substitutes, isBorder.or(sources::isUnit)));
        Predicate<Object> isGuarded =
                it -> sources.kindOf(it).isPresent() && (sources.needsNoGuard(it) || guardWithin(it));
        open.removeIf(isGuarded);
        left.removeIf(isGuarded);
        if (!left.isEmpty()) {
            substitutes.keySet().removeIf(it -> left.stream().noneMatch(other -> other == it));
            open.addAll(Replacement.force(root, substitutes, isBorder.or(sources::isUnit)));
        }
        return open;
    }

    @Override
    public boolean installFor(Object template, Object source, Predicate<Object> isBorder) {
        IdentityHashMap<Object, Object> substitutes = new IdentityHashMap<>();
        ClassLoader loader = Guard.class.getClassLoader();
        // It does not equal the source, or else Spring would give both the same connection.
        Object guard = Proxies.create(loader, source, guarding(source), kind(source).type(), Guard.Mark.class);
        substitutes.put(source, guard);
        return Replacement.apply(Holdings.target(template), substitutes, isBorder).isEmpty();
    }

    private boolean guardWithin(Object source) {
        if (source instanceof DataSource pool && HikariGuard.install(pool)) {
            sources.addGuarded(source);
            return true;
        }
        return sources.guardUnit(source);
    }

    private boolean isPart(Object object) {
        return sources.kinds().stream().anyMatch(kind -> kind.isPart(object));
    }

    private Sources.Kind kind(Object source) {
        return sources.kindOf(source).orElseThrow();
    }

    private Object guard(Object source) {
        return guards.computeIfAbsent(source, any -> guardOfClass(source, guarding(source)));
    }

    @SuppressWarnings("ReferenceEquality") // Only the target itself is replaced by its proxy.
    private InvocationHandler guarding(Object source) {
        Sources.Kind kind = kind(source);
        return (self, method, arguments) -> {
            Object result = Proxies.forward(source, method, arguments);
            boolean isItself = result == source && source.getClass().isInstance(self);
            return isItself ? self : kind.guard(result, source);
        };
    }

    /** A guard that is also of the class of {@code subject} if that can be extended. */
    private static Object guardOfClass(Object subject, InvocationHandler handler) {
        try {
            // A final method would run on the empty fields of the subclass.
            if (Stream.of(subject.getClass().getMethods()).noneMatch(FieldGuards::isFinal)) {
                return extend(subject, new GuardProxies.Guarding(subject, handler));
            }
        } catch (RuntimeException | LinkageError e) {
            LOG.debug("Cannot extend " + subject.getClass().getName(), e);
        }
        return GuardProxies.guard(subject, handler);
    }

    private static boolean isFinal(Method method) {
        int modifiers = method.getModifiers();
        return Modifier.isFinal(modifiers)
                && !Modifier.isStatic(modifiers)
                && method.getDeclaringClass() != Object.class;
    }

    /** The proxies of Spring's AOP would answer {@code equals} and {@code hashCode} themselves. */
    private static Object extend(Object subject, InvocationHandler handler) {
        Enhancer enhancer = new Enhancer();
        enhancer.setSuperclass(subject.getClass());
        enhancer.setInterfaces(new Class<?>[] {Guard.Mark.class});
        enhancer.setCallbackType(MethodInterceptor.class);
        Class<?> subclass = enhancer.createClass();
        Factory proxy = (Factory) new SpringObjenesis().newInstance(subclass);
        proxy.setCallback(0, (MethodInterceptor) (self, method, arguments, inherited) -> {
            method.trySetAccessible();
            return method.getName().equals("finalize") ? null : handler.invoke(self, method, arguments);
        });
        return proxy;
    }
}
