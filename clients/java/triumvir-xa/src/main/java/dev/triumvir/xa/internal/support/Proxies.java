package dev.triumvir.xa.internal.support;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;

/** Dynamic proxies around a driver's objects. */
public final class Proxies {
    private Proxies() {}

    /** A proxy that equals only itself. Its text leaves out that of the driver, which may have a password. */
    public static Object of(String text, InvocationHandler handler, Class<?>... types) {
        return Proxy.newProxyInstance(Proxies.class.getClassLoader(), types, (self, method, arguments) -> {
            if (method.getDeclaringClass() != Object.class) {
                return handler.invoke(self, method, arguments);
            }
            return switch (method.getName()) {
                case "equals" -> self == arguments[0];
                case "hashCode" -> System.identityHashCode(self);
                default -> text;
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
