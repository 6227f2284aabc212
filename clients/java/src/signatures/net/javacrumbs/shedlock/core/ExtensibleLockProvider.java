package net.javacrumbs.shedlock.core;

/** The signature of ShedLock's interface, for a build without downloads. */
public interface ExtensibleLockProvider extends LockProvider {}
