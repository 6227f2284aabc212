package pg_lease;

import java.lang.reflect.Method;

/** Calls public getters by reflection, for classes that the library cannot link to, like pools. */
final class Getters {
  private Getters() {
  }

  /** Calls a getter. Returns null if the object has none of that name, or if it fails. */
  static Object get(Object object, String name) {
    return call(object, find(object, name));
  }

  /** Returns null if the object has no getter of that name. */
  static Method find(Object object, String name) {
    try {
      Method getter = object.getClass().getMethod(name);
      getter.trySetAccessible(); // The getter's class may be private.
      return getter;
    } catch (NoSuchMethodException absent) {
      return null;
    }
  }

  /** Returns null if the getter is null, or if it fails. */
  static Object call(Object object, Method getter) {
    try {
      return getter == null ? null : getter.invoke(object);
    } catch (ReflectiveOperationException _) {
      return null;
    }
  }
}
