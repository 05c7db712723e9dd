package dev.triumvir.spring;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;

/** Dynamic proxies around the objects of pools. */
final class Proxies {
    private Proxies() {}

    /** A proxy that equals only itself. Its text is that of {@code subject}. */
    static Object of(Object subject, InvocationHandler handler, Class<?>... types) {
        return Proxy.newProxyInstance(Proxies.class.getClassLoader(), types, (self, method, arguments) -> {
            if (method.getDeclaringClass() != Object.class) {
                return handler.invoke(self, method, arguments);
            }
            return switch (method.getName()) {
                case "equals" -> self == arguments[0];
                case "hashCode" -> System.identityHashCode(self);
                default -> subject.toString();
            };
        });
    }

    static Object forward(Object target, Method method, Object[] arguments) throws Throwable {
        try {
            return method.invoke(target, arguments);
        } catch (InvocationTargetException e) {
            throw e.getCause();
        }
    }
}
