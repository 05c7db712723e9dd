package dev.triumvir.xa.internal.support;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Proxy;
import java.util.stream.Stream;

/** Dynamic proxies around a driver's objects. */
public final class Proxies {
    private static final ClassValue<Class<?>[]> INTERFACES = new ClassValue<>() {
        @Override
        protected Class<?>[] computeValue(Class<?> type) {
            Class<?>[] all = interfaces(type)
                    .filter(one -> Modifier.isPublic(one.getModifiers())
                            && !one.isSealed()
                            && one.getModule().isExported(one.getPackageName()))
                    .distinct()
                    .toArray(Class<?>[]::new);
            try {
                var _ = create(type.getClassLoader(), "", (self, method, arguments) -> null, all);
                return all;
            } catch (IllegalArgumentException e) {
                // The driver's own interfaces disagree about a method, or its class loader does not see one.
                return Stream.of(all)
                        .filter(one -> one.getName().matches("(?:javax?|jakarta)\\..*"))
                        .toArray(Class<?>[]::new);
            }
        }
    };

    private Proxies() {}

    private static Stream<Class<?>> interfaces(Class<?> type) {
        Stream<Class<?>> inherited = Stream.concat(
                        Stream.of(type.getInterfaces()), Stream.ofNullable(type.getSuperclass()))
                .flatMap(Proxies::interfaces);
        return type.isInterface() ? Stream.concat(Stream.of(type), inherited) : inherited;
    }

    /** A proxy with the public interfaces and the text of the target. It equals only itself. */
    public static Object like(Object target, InvocationHandler handler) {
        return like(target, target, handler);
    }

    /** The same, with another text. */
    public static Object like(Object target, Object text, InvocationHandler handler) {
        Class<?> type = target.getClass();
        return create(type.getClassLoader(), text, handler, INTERFACES.get(type));
    }

    /** Whether a proxy has all the interfaces that one for this object would have. */
    public static boolean hasInterfaces(Object proxy, Object other) {
        return Stream.of(INTERFACES.get(other.getClass())).allMatch(type -> type.isInstance(proxy));
    }

    /** A proxy that equals only itself. Its text leaves out that of the driver, which may have a password. */
    public static Object of(Object text, InvocationHandler handler, Class<?>... types) {
        return create(Proxies.class.getClassLoader(), text, handler, types);
    }

    /** The same, for interfaces that only this class loader may see. */
    @SuppressWarnings("ReferenceEquality") // A proxy equals only itself.
    public static Object create(ClassLoader loader, Object text, InvocationHandler handler, Class<?>... types) {
        return Proxy.newProxyInstance(loader, types, (self, method, arguments) -> {
            if (method.getDeclaringClass() != Object.class) {
                return handler.invoke(self, method, arguments);
            }
            return switch (method.getName()) {
                case "equals" -> self == arguments[0];
                case "hashCode" -> System.identityHashCode(self);
                default -> text.toString();
            };
        });
    }

    public static Object forward(Object target, Method method, Object[] arguments) throws Throwable {
        try {
            return method.invoke(target, arguments);
        } catch (InvocationTargetException e) {
            throw e.getCause();
        }
    }
}
