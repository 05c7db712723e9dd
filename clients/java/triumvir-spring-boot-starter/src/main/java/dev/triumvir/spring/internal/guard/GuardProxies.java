package dev.triumvir.spring.internal.guard;

import dev.triumvir.xa.internal.support.Proxies;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Proxy;
import java.util.stream.Stream;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** The dynamic proxies of guards. */
final class GuardProxies {
    /** Spring's own interfaces would lead past a guard. */
    private static final ClassValue<Class<?>[]> GUARDED = new ClassValue<>() {
        @Override
        protected Class<?>[] computeValue(Class<?> type) {
            return Stream.concat(interfaces(type), Stream.of(Guard.Mark.class))
                    .distinct()
                    .filter(it -> !it.getName().startsWith("org.springframework.") && canImplement(it))
                    .toArray(Class<?>[]::new);
        }
    };

    private GuardProxies() {}

    /** A guard with the interfaces of {@code subject}. It equals that, too, as Spring expects of a connection. */
    static Object guard(Object subject, InvocationHandler handler) {
        return Proxy.newProxyInstance(
                GuardProxies.class.getClassLoader(), GUARDED.get(subject.getClass()), new Guarding(subject, handler));
    }

    /** The handler of a guard, or else null. */
    static InvocationHandler handlerOf(Object object) {
        return Proxy.isProxyClass(object.getClass()) && Proxy.getInvocationHandler(object) instanceof Guarding it
                ? it.handler()
                : null;
    }

    private static Stream<Class<?>> interfaces(Class<?> type) {
        Stream<Class<?>> inherited = Stream.<Class<?>>concat(
                        Stream.of(type.getInterfaces()), Stream.ofNullable(type.getSuperclass()))
                .flatMap(GuardProxies::interfaces);
        return type.isInterface() ? Stream.concat(Stream.of(type), inherited) : inherited;
    }

    private static boolean canImplement(Class<?> type) {
        try {
            // This fails if a method needs a library that is missing.
            ReflectionUtils.getDeclaredMethods(type);
            return Modifier.isPublic(type.getModifiers())
                    && !type.isSealed()
                    && type.getModule().isExported(type.getPackageName())
                    && ClassUtils.isVisible(type, GuardProxies.class.getClassLoader());
        } catch (LinkageError | IllegalStateException e) {
            return false;
        }
    }

    private record Guarding(Object subject, InvocationHandler handler) implements InvocationHandler {
        @Override
        @SuppressWarnings("ReferenceEquality") // A call of equals on the proxy would come back here.
        public Object invoke(Object self, Method method, Object[] arguments) throws Throwable {
            if (ReflectionUtils.isEqualsMethod(method) && self == arguments[0]) {
                return true;
            }
            return method.getDeclaringClass() == Object.class
                    ? Proxies.forward(subject, method, arguments)
                    : handler.invoke(self, method, arguments);
        }
    }
}
