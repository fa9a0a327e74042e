import { PageHeader } from '../../kit/Layout';

export function Settings() {
  return <PageHeader title="Settings" />;
}
