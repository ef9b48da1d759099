export * from './bucket'
